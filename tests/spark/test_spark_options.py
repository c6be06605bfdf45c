"""The user's options after --spark win, and what cannot work is refused before a JVM starts."""

import os
import shlex
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

from pipeline import spark_compat
from pipeline.model.errors import UsageError
from pipeline.spark import allocator, java, options, session, tuning, versions


@pytest.mark.parametrize(
    ("arguments", "master"),
    [
        ([], "local[*]"),
        (["--master", "spark://h:7077"], "spark://h:7077"),
        (["--master=local[1]", "--conf", "spark.master=yarn"], "local[1]"),
        (["--master", "local", "--master", "yarn"], "yarn"),
        (["--conf", "spark.master=yarn"], "yarn"),
        (["--conf=spark.master=yarn"], "yarn"),
    ],
)
def test_finds_the_master(arguments: list[str], master: str) -> None:
    assert options.find_master(arguments) == master


def test_reads_the_defaults_file_that_spark_reads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "spark-defaults.conf").write_text(
        "# a comment\nspark.driver.memory  3g\nspark.master=yarn\n"
    )
    monkeypatch.setenv("SPARK_CONF_DIR", str(tmp_path))
    assert options.find_setting("spark.driver.memory", []) == "3g"
    assert options.find_master([]) == "yarn"
    assert options.find_master(["--master", "local"]) == "local"
    assert options.find_setting("spark.driver.extraJavaOptions", []) is None


@pytest.mark.parametrize(
    "arguments",
    [
        ["--deploy-mode", "cluster"],
        ["--deploy-mode=cluster"],
        ["--conf", "spark.submit.deployMode=cluster"],
        ["--version"],
        ["--help"],
        ["program.py"],
    ],
)
def test_refuses_what_cannot_work(arguments: list[str]) -> None:
    with pytest.raises(UsageError):
        options.check(arguments)


@pytest.mark.parametrize("arguments", [["--remote", "sc://h"], ["--conf", "spark.remote=sc://h"]])
def test_a_remote_session_needs_its_variable(arguments: list[str]) -> None:
    with pytest.raises(UsageError, match="SPARK_REMOTE"):
        options.check(arguments)


def test_accepts_the_rest() -> None:
    options.check(["--master", "spark://h:7077", "--deploy-mode", "client", "--conf", "a=b"])


@pytest.fixture
def spark_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("conf", "bin", "jars"):
        (tmp_path / name).mkdir()
    (tmp_path / "bin" / "spark-submit").touch()
    monkeypatch.setenv("SPARK_HOME", str(tmp_path))
    monkeypatch.delenv("SPARK_CONF_DIR", raising=False)
    return tmp_path


@pytest.mark.parametrize(
    "text", ["a x=1:2", "a=x=1:2", " a : x=1:2 ", "a x\\=1\\:2", "a x=\\\n  1:2", "# b \\\na x=1:2"]
)
def test_reads_the_forms_of_a_property_in_spark_home(spark_home: Path, text: str) -> None:
    (spark_home / "conf" / "spark-defaults.conf").write_text(text)
    assert options.find_setting("a", []) == "x=1:2"


def test_the_sources_of_a_setting_have_sparks_order(
    spark_home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MASTER", "local[1]")
    assert options.find_master([]) == "local[1]"
    (spark_home / "conf" / "spark-env.sh").write_text("echo hello\nMASTER='local[2]'\n")
    assert options.find_master([]) == "local[2]"
    (spark_home / "conf" / "spark-defaults.conf").write_text("spark.master local[3]")
    assert options.find_master([]) == "local[3]"
    (spark_home / "own.conf").touch()
    own_file = ["--properties-file", str(spark_home / "own.conf")]
    assert options.find_master(own_file) == "local[2]"
    assert options.find_master([*own_file, "--load-spark-defaults"]) == "local[3]"
    assert options.find_master(["-c", "spark.master=local[4]"]) == "local[4]"


@pytest.mark.parametrize(
    ("version", "advice"), [("4.0.5", "SPARK_HOME$"), ("4.9.1-amzn-0", "spark-submit$")]
)
def test_refuses_a_spark_home_of_another_release(
    spark_home: Path, version: str, advice: str
) -> None:
    (spark_home / "jars" / f"spark-core_2.13-{version}.jar").touch()
    with pytest.raises(UsageError, match=f"{version}.*{advice}"):
        versions.check_spark_home()


def test_refuses_a_spark_home_without_spark(spark_home: Path) -> None:
    (spark_home / "bin" / "spark-submit").unlink()
    with pytest.raises(UsageError, match=r"SPARK_HOME.*bin/spark-submit"):
        versions.check_spark_home()


def test_refuses_an_old_spark(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyspark.__version__", "4.0.5")
    with pytest.raises(UsageError, match=r"4\.1\b.*4\.0\.5"):
        spark_compat.check_pyspark()
    with pytest.raises(UsageError, match=r"4\.0\.5"):
        tuning.tune_session(Mock(), 0)  # A session that the user passes.


def test_workers_keep_their_arrays_unless_the_user_says_otherwise() -> None:
    name = "MALLOC_MMAP_THRESHOLD_"
    ours = allocator.choose_worker_settings({})
    assert int(ours[name]) >= 4 << 20
    assert allocator.choose_worker_settings({name: "1"}) == ours | {name: "1"}


@pytest.mark.slow
@pytest.mark.parametrize("collector", ["", "-XX:+UseG1GC"])
def test_the_jvm_accepts_the_flags_for_a_large_input(
    monkeypatch: pytest.MonkeyPatch, collector: str
) -> None:
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", collector)
    settings = session._build_start_settings((), session.FIRST_TIER_BYTES, ())
    flags = shlex.split(settings["spark.driver.extraJavaOptions"])
    environment = os.environ | java.build_environment()
    home = environment.get("JAVA_HOME")
    command = [f"{home}/bin/java" if home else "java", *flags, "-version"]
    started = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    assert started.stdout == "2 compiler directives added\n"


@pytest.mark.parametrize(
    ("flag", "is_collector"),
    [("-XX:+UseG1GC", True), ("-XX:+UseZGC", True), ("-XX:+UseStringDeduplication", False)],
)
@pytest.mark.parametrize(
    "place",
    [
        "spark.driver.defaultJavaOptions",
        "JAVA_TOOL_OPTIONS",
        "JDK_JAVA_OPTIONS",
        "_JAVA_OPTIONS",
        "SPARK_SUBMIT_OPTS",
        "java-opts",
    ],
)
def test_a_platform_keeps_its_garbage_collector(
    spark_home: Path, monkeypatch: pytest.MonkeyPatch, place: str, flag: str, is_collector: bool
) -> None:
    for name in options._JAVA_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    if place.isupper():
        monkeypatch.setenv(place, f"-Da=b {flag}")
    elif place == "java-opts":
        (spark_home / "conf" / place).write_text(flag)
    else:
        (spark_home / "conf" / "spark-defaults.conf").write_text(f"{place} {flag}")
    flags = session._build_start_settings((), 0, ())["spark.driver.extraJavaOptions"]
    assert ("-XX:+UseParallelGC" in flags) != is_collector
