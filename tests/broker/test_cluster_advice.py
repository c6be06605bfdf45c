"""Follows the advice that concerns a whole cluster, on three brokers."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from kafka.protocol.metadata import ApiVersionsRequest

from pipeline.detect.files.broker_files import advise_fetching_again
from tests.broker.conftest import VERSIONS, run_lab
from tests.lab.lab import Lab, wait_until
from tests.lab.questions import find_commands

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full]

TOPIC = "replicated"


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    folder = tmp_path_factory.mktemp("cluster") / "lab"
    for started in run_lab(VERSIONS[0], folder, {}, nodes=3, transaction_version=1):
        started.create_topic(TOPIC, 1)
        started.write_traffic()
        yield started


def test_the_feature_command_raises_the_transaction_version(lab: Lab) -> None:
    def fetch_level() -> int:
        request = ApiVersionsRequest[3](client_software_name="test", client_software_version="1")
        features = lab.raw.ask(request).finalized_features
        return int(
            {feature.name: feature.max_version_level for feature in features}["transaction.version"]
        )

    assert fetch_level() == 1
    finding = lab.copy_and_audit(is_live=True).find(
        "version_inferred", class_="transaction_version"
    )
    (command,) = find_commands(finding["advice"])
    lab.ask.run_line(command)
    wait_until(lambda: fetch_level() == 2)


def test_a_damaged_replica_is_fetched_again(lab: Lab, tmp_path: Path) -> None:
    broker = lab.cluster.brokers[2]
    (segment,) = broker.disks["."].glob(f"{TOPIC}-0/*.log")
    original = segment.read_bytes()
    with segment.open("r+b") as file:
        file.seek(original.index(b"value"))
        file.write(b"VALUE")
    advice = lab.copy_and_audit(is_live=True).find("damaged_log", class_="crc")["advice"]
    assert f"broker {broker.node} " in advice
    assert advise_fetching_again("").paragraphs[-1].text in advice
    (describe,) = find_commands(advice)

    def fetch_isr() -> set[str]:
        (nodes,) = re.findall(r"Isr: (\S+)", lab.ask.run_line(describe))
        return set(nodes.split(","))

    assert fetch_isr() == {"1", "2", "3"}
    lab.disconnect()
    broker.stop()
    segment.parent.rename(tmp_path / "moved")
    lab.start()
    wait_until(lambda: str(broker.node) in fetch_isr())
    assert segment.read_bytes() == original
    lab.check(TOPIC)
