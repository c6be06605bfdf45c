"""Checks that the Spark in SPARK_HOME fits the installed PySpark."""

import pyspark

from pipeline.model.errors import UnsupportedEnvironment
from pipeline.spark.options import find_spark_home
from pipeline.spark_compat import OLDEST, parse_release


def check_spark_home() -> None:
    """Refuse to start a JVM of another release than PySpark, which would fail in the middle of the run.

    Raises:
        UnsupportedEnvironment: SPARK_HOME holds no Spark, or another release.
    """
    home = find_spark_home()
    if not (home / "bin" / "spark-submit").is_file():
        raise UnsupportedEnvironment(
            f"SPARK_HOME ({home}) does not contain bin/spark-submit. Correct the "
            "variable, or unset it to use the installed PySpark."
        )
    for jar in home.glob("jars/spark-core_*-*.jar"):
        version = jar.stem.split("-", 2)[2]
        if parse_release(version) != parse_release(pyspark.__version__):
            can_submit = parse_release(version) >= OLDEST
            raise UnsupportedEnvironment(
                f"SPARK_HOME ({home}) is Spark {version}, but PySpark is "
                f"{pyspark.__version__}. Their releases must match. Unset SPARK_HOME"
                + (", or start jobs/main.py with that Spark's spark-submit" if can_submit else "")
            )
