"""The fixture `kafka_audit`.

pytest loads this in every project that has the package, so it imports nothing else until a test asks for the fixture.
It is installed as `pytest_kafka_audit`, because a project's own `pipeline` would hide it and stop pytest.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from pipeline.api.testing import KafkaAudit


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.getgroup("kafka_audit").addoption(
        "--kafka-audit-output",
        metavar="DIR",
        help="Keep the reports of the fixture kafka_audit below this folder, not in a temporary one.",
    )


@pytest.fixture(scope="session")
def kafka_audit(
    pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory
) -> KafkaAudit:
    """Judges running brokers: `kafka_audit(bootstrap_servers, unique="invoices").assert_passed()`."""
    from pipeline.api.testing import KafkaAudit

    folder = pytestconfig.getoption("--kafka-audit-output") or tmp_path_factory.mktemp(
        "kafka-audit"
    )
    return KafkaAudit(pytestconfig.invocation_params.dir / folder)
