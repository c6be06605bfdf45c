"""The oldest Spark that the audit supports. `python -m tests.e2e.oldest_spark` downloads it for CI."""

import sys
import sysconfig
import venv
from pathlib import Path

from tests.lab.artifacts import fetch_files, install_packages

VERSION = "3.5.10"
DELTA_VERSION = "3.3.3"


def install_spark() -> Path:
    """Returns the folder with its packages. It needs the distutils of setuptools on Python 3.12 and newer."""
    name = f"pyspark-{VERSION}-{sys.implementation.cache_tag}"
    programs = install_packages(name, f"pyspark=={VERSION}", "setuptools")
    (packages,) = programs.parent.glob("lib/*/site-packages")
    return packages


def fetch_delta() -> Path:
    """Returns the folder with the JARs of Delta for this Spark."""
    jars = (f"io.delta:{name}:{DELTA_VERSION}" for name in ("delta-spark_2.12", "delta-storage"))
    return fetch_files(f"delta-{DELTA_VERSION}", *jars)


def fetch_source(version: str) -> str:
    """Returns the JARs of the Kafka source of a release 3.5, as a value for `--jars`."""
    folder = fetch_files(
        f"spark-source-{version}",
        f"org.apache.spark:spark-sql-kafka-0-10_2.12:{version}",
        f"org.apache.spark:spark-token-provider-kafka-0-10_2.12:{version}",
        "org.apache.commons:commons-pool2:2.11.1",
        "org.apache.kafka:kafka-clients:3.4.1",
    )
    return ",".join(map(str, sorted(folder.glob("*.jar"))))


def make_python(folder: Path) -> Path:
    """Returns a Python that has this Spark, and all other packages of the tests."""
    venv.create(folder, symlinks=True)
    (packages,) = folder.glob("lib/*/site-packages")
    borrowed = str(install_spark()), sysconfig.get_path("purelib")
    (packages / "tests.pth").write_text(
        "".join(f"import site; site.addsitedir({name!r})\n" for name in borrowed)
    )
    return folder / "bin/python"


if __name__ == "__main__":
    install_spark()
