"""Only values that are known to be harmless are stored or shown."""

from dataclasses import replace

import pytest

from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.credentials import redact, redact_arguments, sanitise_command_line
from pipeline.run.steps.run_state import hide_private_parts
from pipeline.storage.places import RemotePlace
from tests.support.recordings import recording

SECRET = "Zq7x9"
SIGNED = f"abfs://account.blob.core.windows.net/copies?enable_tls=false&sp=rl&sig={SECRET}%3D"


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("s3://key:secret@bucket/path", "s3://***@bucket/path"),
        ("s3://key:se/cret@bucket/path", "s3://***@bucket/path"),
        ("spark.hadoop.fs.s3a.secret.key=abc/def", "spark.hadoop.fs.s3a.secret.key=***"),
        ("s3://b/p?token=abc&x=1&region=r", "s3://b/p?token=***&x=***&region=r"),
        (SIGNED, "abfs://account.blob.core.windows.net/copies?enable_tls=false&sp=***&sig=***"),
    ],
)
def test_hides_the_secrets_of_an_address(text, shown):
    assert redact(text) == shown


@pytest.mark.parametrize(
    "words",
    [
        ["--input", f"{SIGNED}#{SECRET}"],
        [f"--input={SIGNED}"],
        ["--input", f"abfs:/copies?sig={SECRET}"],
        ["--input", f"gs://copies?{SECRET}=="],
        ["--input", f"s3://copies?endpoint_override=user:{SECRET}@host"],
        ["--input", f"abfs://copies?enable_tls=false?sig={SECRET}"],
        ["--spark", "--conf", f"spark.hadoop.fs.azure.account.key.a.dfs.core.windows.net={SECRET}"],
        ["--spark", f"--conf=spark.hadoop.fs.azure.sas.copies.a=sp=rl&sig={SECRET}"],
        ["--spark", "-c", f"spark.executorEnv.ANY=two words {SECRET}"],
        ["--spark", "--conf", f"{SECRET}=="],
        ["--spark", "--driver-java-options", f"-Dany={SECRET}"],
        ["--spark", "--jars", f"https://a/a.jar,https://me:{SECRET}@b/b.jar"],
        ["--spark", "--remote", f"sc://host/;x-key={SECRET}"],
    ],
)
@pytest.mark.parametrize("is_private", [False, True])
def test_no_secret_stays_in_a_command_line(words, is_private):
    assert SECRET not in " ".join(sanitise_command_line(words, is_private=is_private))


def test_harmless_values_stay():
    words = ["--input=/copies/1", "--input", "s3://bucket/a@b", "--input", "hdfs://node:8020/a@b"]
    words += ["--conf", "audit.yaml", "--topics", "order?", "--spark", "--master", "local[2]"]
    words += ["--verbose", "--conf", "spark.executor.memory=4g", "--driver-memory=2g"]
    assert redact_arguments(words) == words


@pytest.mark.parametrize(("address", "is_kept"), [(SIGNED, False), ("s3://b?region=r", True)])
def test_a_step_stores_only_addresses_without_secrets(address, is_kept):
    plan = build_plan([str(recording("06") / "logs")])
    file = replace(plan.files[0], path=RemotePlace("1-1", address, "copies/0.log").encode())
    stored = hide_private_parts(replace(plan, files=(file,)), is_redacted=False)
    assert stored.files[0].path == (file.path if is_kept else "")
