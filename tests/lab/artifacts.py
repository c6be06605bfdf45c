"""Kafka's broker, tools and Java clients as JARs from a Maven repository, kept in the user's cache.

The Ivy that Spark ships resolves them with their dependencies, as the set-up does for the JARs of
Delta. A folder gets its name only when it is complete, and is then never fetched again.
A test that cannot get Java or its JARs is skipped with the reason, but see `report_failed_download`.
"""

import filecmp
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from xml.sax.saxutils import quoteattr

import pyspark
from filelock import FileLock

from jobs.set_up import ROOT, build_ivy_command
from pipeline.model.errors import UnsupportedEnvironment
from pipeline.spark import java
from tests.support.downloads import report_failed_download, report_missing

REPOSITORY = "BROKER_MAVEN_URL"
CACHE = "BROKER_CACHE"
FETCH_SECONDS = 600
_MODULE = """<ivy-module version="2.0" xmlns:maven="http://ant.apache.org/ivy/maven">
  <info organisation="audit" module="tests"/>
  <configurations><conf name="default"/></configurations>
  <dependencies defaultconf="default->default">
{dependencies}
  </dependencies>
</ivy-module>
"""
_LOGGING = """    <dependency org="org.slf4j" name="slf4j-simple" rev="1.7.36" transitive="false"/>
    <exclude org="org.slf4j" module="slf4j-reload4j"/>
    <exclude org="org.slf4j" module="slf4j-log4j12"/>"""
_PROVIDED_BY_WORKER = """    <exclude org="org.apache.kafka"/>
    <exclude org="org.slf4j"/>"""
_VARIANT = """<artifact name="{}" type="{}" maven:classifier="{}"/>"""
_DEPENDENCY = """    <dependency org="{group}" name="{name}" rev="{version}" transitive="{transitive}">
      {artifact}
    </dependency>"""
_TESTS = """<artifact name="{name}" type="jar" maven:classifier="test"/>"""
_CLIENTS = {"kafka-streams-examples": True, "connect-runtime": True, "connect-test-plugins": True}
"""Artifacts, and whether those that they depend on are fetched with them; the first one has to be there."""
_SPARK_SOURCE = {
    "spark-sql-kafka-0-10_2.13": ("org.apache.spark", pyspark.__version__),
    "spark-token-provider-kafka-0-10_2.13": ("org.apache.spark", pyspark.__version__),
    "commons-pool2": ("org.apache.commons", "2.12.1"),
    "kafka-clients": ("org.apache.kafka", "3.9.1"),
}
"""The group and version of each artifact that PySpark lacks to read Kafka."""
_SETTINGS = """<ivysettings>
  <settings defaultResolver="central"/>
  <caches defaultCacheDir="${{audit.ivy.cache}}"/>
  <resolvers><ibiblio name="central" m2compatible="true" root={root}/></resolvers>
</ivysettings>
"""


def find_cache() -> Path:
    """Returns the folder for downloads: $BROKER_CACHE, else the user's cache."""
    if chosen := os.environ.get(CACHE):
        return Path(chosen)
    home = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(home) / "kafka-transaction-audit"


def fetch_broker(version: str) -> Path:
    """Returns the folder with the broker and tools of a Kafka version, such as 4.3.1."""
    release = tuple(map(int, version.split(".")))
    wanted = {"kafka_2.13": True}
    if release >= (3, 0):
        wanted["kafka-tools"] = False
    if release >= (3, 6):
        wanted["kafka-tools-api"] = False
    return _fetch_once(f"kafka-{version}", version, wanted)


def fetch_streams(version: str) -> Path:
    """Returns the folder with the Java clients and Streams of any version."""
    return _fetch_once(f"streams-{version}", version, {"kafka-streams": True})


def fetch_clients(version: str) -> Path:
    """Returns the folder with Streams, Connect and their examples, which were not published before 4.0."""
    return _fetch_once(f"clients-{version}", version, _CLIENTS)


def fetch_mirror_maker(version: str) -> Path:
    """Returns the folder with MirrorMaker 2."""
    return _fetch_once(f"mirror-{version}", version, {"connect-mirror": True})


def fetch_tiered_storage(version: str) -> Path:
    """Returns the folder with the JAR of Kafka's tests that holds `LocalTieredStorage` (3.6 and newer)."""
    return _fetch_once(f"tiered-{version}", version, {"kafka-storage": False}, _TESTS)


def fetch_file_sink(version: str) -> Path:
    """Returns the folder with Connect and its connector that writes to a file."""
    return _fetch_once(f"file-sink-{version}", version, {"connect-file": False, **_CLIENTS})


def fetch_spark_source() -> str:
    """Returns the JARs with which Spark reads Kafka, as a value for `--jars`."""
    version = pyspark.__version__
    folder = _fetch_once(f"spark-source-{version}", version, dict.fromkeys(_SPARK_SOURCE, False))
    return ",".join(str(jar) for name in _SPARK_SOURCE for jar in folder.glob(f"{name}-*"))


def fetch_files(name: str, *coordinates: str) -> Path:
    """Returns a folder with only these artifacts. Each is `GROUP:NAME:VERSION`, or that and `:TYPE:CLASSIFIER`."""
    return _fill_once(name, partial(_fetch_exactly, coordinates))


def fetch_plugin(name: str, *coordinates: str) -> Path:
    """Returns a folder with these artifacts, and those of their dependencies that a Connect worker lacks."""
    return _fill_once(name, partial(_fetch_for_worker, coordinates))


def install_packages(name: str, *requirements: str) -> Path:
    """Returns the folder `bin` of a Python environment that has these packages."""
    folder = find_cache() / name
    find_cache().mkdir(parents=True, exist_ok=True)
    with FileLock(f"{folder}.lock"):
        if not (folder / "ready").exists():
            subprocess.run([sys.executable, "-m", "venv", "--clear", folder], check=True)
            command = [str(folder / "bin/pip"), "install", "--no-compile", *requirements]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            if done.returncode != 0:
                report_failed_download(f"pip could not install {name}: {done.stderr[-300:]}")
            (folder / "ready").touch()
    return folder / "bin"


def _fetch_once(name: str, version: str, wanted: Mapping[str, bool], artifact: str = "") -> Path:
    return _fill_once(name, partial(_fetch, version, wanted, artifact))


def _fill_once(name: str, fetch: Callable[[Path], None]) -> Path:
    folder = find_cache() / name
    if folder.is_dir():
        return folder
    find_cache().mkdir(parents=True, exist_ok=True)
    with FileLock(find_cache() / "ivy.lock"):
        if not folder.is_dir():
            with tempfile.TemporaryDirectory(dir=find_cache()) as scratch:
                fetch(Path(scratch))
                _share(Path(scratch) / "jars")
                shutil.move(Path(scratch) / "jars", folder)
    return folder


def _share(jars: Path) -> None:
    """Ivy keeps each JAR for the next set that needs it: one file on disk is enough for both."""
    for cached in (find_cache() / "ivy").glob("*/*/*/*.jar"):
        link = jars / cached.name
        if link.is_file() and filecmp.cmp(cached, link, shallow=False):
            link.unlink()
            link.hardlink_to(cached)


def find_java() -> str:
    """Returns the Java that runs the brokers."""
    try:
        return java.find()
    except UnsupportedEnvironment as error:
        report_missing(str(error))


def _fetch(version: str, wanted: Mapping[str, bool], artifact: str, scratch: Path) -> None:
    first, *_ = wanted
    dependencies = (
        _DEPENDENCY.format(
            name=name,
            group=group,
            version=revision,
            transitive=str(with_others).lower(),
            artifact=artifact.format(name=name),
        )
        for name, with_others in wanted.items()
        for group, revision in [_SPARK_SOURCE.get(name, ("org.apache.kafka", version))]
    )
    jar = f"{first}-{version}{'-test' if artifact else ''}.jar"
    _run_ivy([*dependencies, _LOGGING], jar, scratch)


def _fetch_exactly(coordinates: Sequence[str], scratch: Path) -> None:
    dependencies = []
    for group, name, version, *variant in (text.split(":") for text in coordinates):
        artifact = _VARIANT.format(name, *variant) if variant else ""
        dependencies.append(
            _DEPENDENCY.format(
                group=group, name=name, version=version, transitive="false", artifact=artifact
            )
        )
    _run_ivy(dependencies, f"{name}-{version}*", scratch)


def _fetch_for_worker(coordinates: Sequence[str], scratch: Path) -> None:
    dependencies = []
    for group, name, version in (text.split(":") for text in coordinates):
        dependencies.append(
            _DEPENDENCY.format(
                group=group, name=name, version=version, transitive="true", artifact=""
            )
        )
    _run_ivy([*dependencies, _PROVIDED_BY_WORKER], f"{name}-{version}*", scratch)


def _run_ivy(dependencies: Sequence[str], expected: str, scratch: Path) -> None:
    """Fills the folder `jars`, and ends the test unless a file there matches `expected`."""
    module = scratch / "ivy.xml"
    module.write_text(_MODULE.format(dependencies="\n".join(dependencies)))
    find_java()  # Skips the test if there is no Java.
    command = build_ivy_command(find_cache() / "ivy", _write_settings(scratch))
    command += ["-ivy", str(module), "-confs", "default", "-types", "jar", "bundle", "tar.gz"]
    command += ["-retrieve", str(scratch / "jars" / "[artifact]-[revision](-[classifier]).[ext]")]
    try:
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=FETCH_SECONDS, check=False
        )
    except subprocess.TimeoutExpired:
        report_failed_download(f"{expected} was not fetched within {FETCH_SECONDS} seconds")
    if done.returncode != 0 or not any(scratch.glob(f"jars/{expected}")):
        output_lines = [
            line.strip() for line in (done.stdout + done.stderr).splitlines() if line.strip()
        ]
        why = next(
            (line for line in output_lines if "not found" in line or "ERROR" in line), "no answer"
        )
        report_failed_download(f"Maven serves no {expected} here: {why}")


def _write_settings(scratch: Path) -> Path:
    root = os.environ.get(REPOSITORY)
    if root is None:
        return ROOT / "conf" / "ivysettings.xml"
    settings_file = scratch / "ivysettings.xml"
    settings_file.write_text(_SETTINGS.format(root=quoteattr(root)))
    return settings_file


if __name__ == "__main__":
    for wanted_version in sys.argv[1:]:
        fetch_broker(wanted_version)
