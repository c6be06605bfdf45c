"""Brokers for the tests of this folder, one version after the other."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.lab.broker import Cluster
from tests.lab.lab import Lab

VERSIONS = os.environ.get("BROKER_VERSIONS", "4.3.1 3.9.1").split()
VERSION_PARAMS = [
    VERSIONS[0],
    *(pytest.param(version, marks=pytest.mark.full) for version in VERSIONS[1:]),
]
"""Only `make test-full` runs the versions after the first."""
FAULTS = {
    # Brokers before 3.6 had no such check. Without it, a newer broker accepts the same faults.
    "transaction.partition.verification.enable": "false",
    "producer.id.expiration.check.interval.ms": 300,
}


def run_lab(
    version: str, folder: Path, settings: Mapping[str, Any], **options: int
) -> Iterator[Lab]:
    """Runs brokers until the fixture ends. The arguments are those of `Cluster`."""
    cluster = Cluster(version, folder, settings=settings, **options)
    lab = Lab(cluster)
    try:
        cluster.start()
        yield lab
        lab.check_live_copies()
    finally:
        lab.kill()


@pytest.fixture(scope="module", params=VERSION_PARAMS, ids=lambda version: f"kafka-{version}")
def lab(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """One broker of a version, without the check that each batch belongs to a transaction."""
    yield from run_lab(request.param, tmp_path_factory.mktemp("broker") / "lab", FAULTS)
