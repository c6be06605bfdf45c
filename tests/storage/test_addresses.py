"""Addresses and variables that are decided on before any client is made."""

import pytest

from jobs import cli, doctor
from pipeline import collect
from pipeline.bronze.inputs.plan import build_plan
from pipeline.bronze.inputs.spark_checkpoint import (
    CheckpointProblem,
    UnreadableCheckpoint,
    read_checkpoint,
)
from pipeline.model.address import parse_address
from pipeline.model.errors import UsageError
from pipeline.model.installation import SAMPLE
from pipeline.storage import azure, store
from pipeline.storage.failures import describe_failure
from tests.storage.servers import reserve_closed_port
from tests.storage.stores import AZURE_KEY, RunningStore

SHOP = "abfss://audits@shop.dfs.core.windows.net/prod"


@pytest.mark.parametrize("job", ["audit", "fetch", "doctor", "gate", "show"])
def test_an_unknown_scheme_is_no_local_output(job, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(doctor, "_check_java", lambda: "Java is not started here")
    with reserve_closed_port() as url:
        source = ["--bootstrap-server", url.removeprefix("http://")] if job == "fetch" else []
        assert cli.run([job, *source, "--output", "dbfs:/audits"]) == 2
    assert "abfss://" in "".join(capsys.readouterr())
    assert not any(tmp_path.iterdir())


def test_an_unknown_scheme_is_no_local_copy(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    with reserve_closed_port() as url:
        source = ["--bootstrap-server", url.removeprefix("http://")]
        assert cli.run([*source, "--output", "out", "--copy", "dbfs:/copies"]) == 2
    assert "--copy" in capsys.readouterr().err
    log_dir = next(SAMPLE.glob("logs/**/meta.properties")).parent
    assert collect.main([str(log_dir), "--output", "dbfs:/copies"]) == 2
    assert "--output" in capsys.readouterr().err
    assert not (tmp_path / "dbfs:").exists()


def test_an_unknown_scheme_is_not_called_missing():
    with pytest.raises(UsageError, match="abfss://"):
        build_plan(["dbfs:/copies"])
    with pytest.raises(UnreadableCheckpoint) as raised:
        read_checkpoint("dbfs:/checkpoints")
    assert raised.value.problem is CheckpointProblem.UNKNOWN_SCHEME


@pytest.mark.parametrize(
    "address", ["s3:/audits", "gs://", "hdfs:///", "abfs://shop@audits/a", f"{SHOP}?sig=hidden"]
)
def test_a_wrong_form_is_refused(address):
    with pytest.raises(UsageError) as raised:
        store.check_address(address)
    assert "hidden" not in str(raised.value)


@pytest.mark.parametrize("address", [" s3://audits/prod", '"s3://audits/prod"'])
def test_a_stray_character_makes_no_local_folder(address):
    with pytest.raises(UsageError, match="--output"):
        store.check_address(address)


def read_account(patch, address=SHOP, **values):
    RunningStore("", {f"AZURE_STORAGE_{name}": value for name, value in values.items()}).use(patch)
    return azure.read_account(parse_address(address))


def test_a_connection_string_of_another_cloud(monkeypatch):
    text = f"AccountName=shop;AccountKey={AZURE_KEY};EndpointSuffix=core.example"
    account = read_account(monkeypatch, "abfs://audits", CONNECTION_STRING=text)
    assert account == azure.Account("shop", "https://shop.blob.core.example", AZURE_KEY)
    assert account.make_arrow_options()["dfs_storage_authority"] == ".dfs.core.example"


def test_the_token_of_another_account_is_not_used(monkeypatch):
    assert read_account(monkeypatch, ACCOUNT="bank", SAS_TOKEN="sig=1") == azure.Account("shop")


@pytest.mark.parametrize("name", ["ACCOUNT_KEY", "ENDPOINT"])
def test_a_wrong_variable_is_named_without_its_value(monkeypatch, name):
    with pytest.raises(UsageError, match=f"AZURE_STORAGE_{name}") as raised:
        read_account(monkeypatch, **{name: "?sig=hidden"})
    assert "hidden" not in str(raised.value)


def test_an_unknown_error_is_shown_without_the_token():
    error = OSError("StageBlock failed for 'https://shop.example/a?sp=r&sig=hidden' with 409")
    message = str(describe_failure(SHOP, error))
    assert "409" in message
    assert "hidden" not in message


@pytest.mark.parametrize("cloud", ["core.usgovcloudapi.net", "core.chinacloudapi.cn"])
@pytest.mark.parametrize("variables", [{}, {"ACCOUNT": "bank", "SAS_TOKEN": "sig=1"}])
def test_an_address_gives_the_endpoint_of_its_cloud(monkeypatch, cloud, variables):
    address = f"abfss://audits@shop.dfs.{cloud}/prod"
    store.check_address(address)
    account = read_account(monkeypatch, address, **variables)
    assert account == azure.Account("shop", f"https://shop.blob.{cloud}")


def test_another_host_is_sent_to_the_variable_of_the_endpoint():
    with pytest.raises(UsageError, match="AZURE_STORAGE_ENDPOINT"):
        store.check_address("abfss://shop@onelake.dfs.fabric.microsoft.com/lake.Lakehouse/Files")
