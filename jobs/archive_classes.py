"""Lets later runs start sooner: compiles the project, and has the JVM archive the classes of one small run."""

import compileall
import sys
import tempfile
from pathlib import Path

from pyspark.sql import SparkSession

from jobs import run
from pipeline.model.installation import CODE_FOLDERS
from pipeline.spark import session


def main(archive: Path) -> None:
    """Audits the sample, so that the archive holds the classes that an audit loads."""
    # pip does this for a wheel. A checkout would be compiled at every start if PYTHONDONTWRITEBYTECODE is set.
    for package in CODE_FOLDERS:
        compileall.compile_dir(package, quiet=1)
    written = archive.with_suffix(".new")
    spark = session.build(
        options=["--master", "local[*]", "--deploy-mode", "client"],
        java_flags=[f"-XX:ArchiveClassesAtExit={written}"],
        input_bytes=0,
        with_delta=False,
    )
    with tempfile.TemporaryDirectory() as folder:
        run.execute(run.load_config({"output": folder}, None), is_sample=True, running=spark)
    _run_as_on_large_input(spark)
    session.end(spark)
    written.replace(archive)


def _run_as_on_large_input(spark: SparkSession) -> None:
    """Loads the classes that generate code and that plan again after a shuffle."""
    spark.conf.set("spark.sql.adaptive.enabled", "true")
    spark.conf.set("spark.sql.codegen.wholeStage", "true")
    spark.conf.set("spark.sql.codegen.factoryMode", "FALLBACK")
    rows = spark.range(1000).selectExpr("id % 7 AS kind")
    rows.join(rows.groupBy("kind").count(), "kind").collect()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
