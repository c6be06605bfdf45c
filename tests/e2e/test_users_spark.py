"""The user's own Spark: its settings count, and a session that runs is used as it is."""

import subprocess
import sys
from pathlib import Path

import pytest

from pipeline.model.installation import ROOT
from tests.e2e.processes import QUICK_JVM, SPARK_HOME, build_environment, write_script

pytestmark = [pytest.mark.spark, pytest.mark.slow]

CHECK_SETTINGS = """
import os
from pipeline.spark import session

context = session.build(options=["--driver-class-path", "/own/classes"]).sparkContext
assert context.master == "local[1]"
assert context.getConf().get("spark.driver.memory") == "700m"
assert not context.getConf().contains("spark.sql.codegen.factoryMode"), "data of unknown size may be large"
assert context._jvm.System.getProperty("own.flag") == "yes"
class_path = context._jvm.System.getProperty("java.class.path")
assert class_path.startswith("/own/classes") and "delta-spark" in class_path
assert context.range(1).map(lambda _: os.environ.get("OWN_PYTHON")).collect() == ["yes"]
"""
CHECK_SMALL_JOIN = """
from pipeline.spark import session

spark = session.build(input_bytes=0, with_delta=False)
joined = spark.range(10).join(spark.range(1).hint("broadcast"), "id")
joined.collect()
plan = joined._jdf.queryExecution().executedPlan()
while plan.nodeName() != "BroadcastExchange":
    plan = plan.children().last()
assert 0 < plan.metrics().apply("dataSize").value() < 2 << 20
"""
AUDIT_IN_A_SESSION = f"""
from concurrent.futures import ThreadPoolExecutor
from pyspark.sql import SparkSession
from jobs import cli

spark = SparkSession.builder.master("local[2]").config(map={{
    "spark.driver.extraJavaOptions": "{QUICK_JVM}",
    "spark.sql.session.timeZone": "Asia/Tokyo",
    "spark.sql.ansi.enabled": "false",
    "spark.ui.enabled": "false",
}}).getOrCreate()
settings = spark.conf.getAll
assert ThreadPoolExecutor().submit(cli.run, []).result() == 0
assert spark.conf.getAll == settings
assert spark.range(3).count() == 3
"""


def _run_python(program: str, folder: Path, **variables: str) -> None:
    environment = build_environment(PYTHONPATH=str(ROOT), SPARK_LOCAL_IP="127.0.0.1", **variables)
    subprocess.run([sys.executable, "-c", program], cwd=folder, env=environment, check=True)


def test_the_settings_of_spark_home_and_the_class_path_count(tmp_path: Path) -> None:
    for name in ("bin", "jars", "python"):
        (tmp_path / name).symlink_to(SPARK_HOME / name)
    python = write_script(tmp_path / "own-python", f'OWN_PYTHON=yes exec "{sys.executable}" "$@"')
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf" / "spark-defaults.conf").write_text(
        f"spark.master local[1]\nspark.driver.memory 700m\nspark.pyspark.python {python}\n"
        f"spark.driver.extraJavaOptions -Down.flag=yes {QUICK_JVM}\n"
    )
    _run_python(CHECK_SETTINGS, tmp_path, SPARK_HOME=str(tmp_path))


def test_a_small_broadcast_join_takes_little_memory_in_an_own_session(tmp_path: Path) -> None:
    _run_python(CHECK_SMALL_JOIN, tmp_path)


@pytest.mark.full
def test_a_running_session_audits_the_sample_and_stays_as_it_was(tmp_path: Path) -> None:
    _run_python(AUDIT_IN_A_SESSION, tmp_path, PYSPARK_PYTHON=sys.executable)
