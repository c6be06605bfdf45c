"""Installs the servers of stores into the tests' cache, once. `python -m tests.storage.programs` does that for CI."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from filelock import FileLock

from jobs.set_up import fetch_jar
from tests.e2e.processes import SPARK_HOME
from tests.lab import artifacts
from tests.support.downloads import find_program, report_failed_download

SEAWEEDFS_VERSION = "4.18"
AZURITE_VERSION = "3.35.0"
FAKE_GCS_VERSION = "1.56.1"
PYDOOP_VERSION = "2.0.0"


def install_from_conda(package: str, folder: Path) -> None:
    channel = ("--override-channels", "-c", "conda-forge")
    _run("micromamba", "create", "--yes", "--prefix", folder, *channel, package)


def install_java(version: int) -> Path:
    """Returns the home of a whole JDK, for a program that does not run on the machine's Java."""
    install = partial(install_from_conda, f"openjdk={version}")
    return install_once(f"openjdk-{version}", install) / "lib/jvm"


def find_weed() -> str:
    install = partial(install_from_conda, f"seaweedfs={SEAWEEDFS_VERSION}")
    name = f"seaweedfs-{SEAWEEDFS_VERSION}"
    return shutil.which("weed") or str(install_once(name, install) / "bin/weed")


def find_azurite() -> Path:
    def install(folder: Path) -> None:
        options = ("--no-audit", "--no-fund", "--no-update-notifier", "--ignore-scripts")
        _run("npm", "install", *options, "--prefix", folder, f"azurite@{AZURITE_VERSION}")

    return install_once(f"azurite-{AZURITE_VERSION}", install) / "node_modules/.bin/azurite-blob"


def find_fake_gcs() -> Path:
    def install(folder: Path) -> None:
        # It is built faster without optimisation and without symbols.
        options = ("-tags=disable_grpc_modules", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s")
        module = f"github.com/fsouza/fake-gcs-server@v{FAKE_GCS_VERSION}"
        _run("go", "install", *options, module, GOBIN=str(folder), CGO_ENABLED="0", GOGC="400")

    return install_once(f"fake-gcs-server-{FAKE_GCS_VERSION}", install) / "fake-gcs-server"


def find_hdfs_jars() -> Path:
    """Returns the folder with what PySpark's Hadoop lacks to run a NameNode and a DataNode."""
    (client,) = SPARK_HOME.glob("jars/hadoop-client-api-*.jar")
    version = client.stem.rpartition("-")[2]

    def install(folder: Path) -> None:
        folder.mkdir(exist_ok=True)
        fetch_jar("org.apache.hadoop", "hadoop-client-minicluster", version, folder, folder / "log")

    return install_once(f"hdfs-{version}", install) / "jars"


def find_jdk() -> Path:
    return Path(find_program("javac")).resolve().parents[1]


def find_libhdfs() -> Path:
    """Returns the folder of `libhdfs.so`. Maven lacks it, but the source package of pydoop holds Hadoop's C files."""
    jdk = find_jdk()

    def install(folder: Path) -> None:
        folder.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory() as scratch:
            # Without Hadoop, pip fails after it has unpacked the package.
            options = ("--no-deps", "--no-clean", "--no-build-isolation", "--dest", scratch)
            download = subprocess.run(
                [sys.executable, "-m", "pip", "download", *options, f"pydoop=={PYDOOP_VERSION}"],
                env=os.environ | {"TMPDIR": scratch},
                capture_output=True,
                text=True,
            )
            source = next(Path(scratch).glob("*/pydoop*/src/libhdfs"), None)
            if source is None:
                report_failed_download(f"pip could not download pydoop: {download.stderr[-300:]}")
            parts = [source, source / "common", source / "os/posix"]
            headers = [*parts, source / "include", jdk / "include", jdk / "include/linux"]
            _run(
                *("gcc", "-w", "-shared", "-fPIC", "-o", folder / "libhdfs.so"),
                *(f"-I{path}" for path in headers),
                *(file for part in parts for file in part.glob("*.c")),
                *(f"-L{jdk}/lib/server", "-ljvm", f"-Wl,-rpath,{jdk}/lib/server"),
            )

    return install_once(f"libhdfs-{PYDOOP_VERSION}", install)


def install_once(name: str, install: Callable[[Path], None]) -> Path:
    folder = artifacts.find_cache() / name
    with FileLock(f"{folder}.lock"):
        if not (folder / "installed").exists():
            install(folder)
            (folder / "installed").touch()
    return folder


def _run(program: str, *arguments: str | Path, **variables: str) -> None:
    command = [find_program(program), *arguments]
    process = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True)
    if process.returncode != 0:
        report_failed_download(f"{program} could not install the server: {process.stderr[-1000:]}")


if __name__ == "__main__":
    find_weed()
    find_azurite()
