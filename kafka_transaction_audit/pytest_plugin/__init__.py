"""The fixture `kafka_audit`.

pytest loads this in every project that has the package, so it imports nothing else until a test asks for the fixture.
It is installed as `pytest_kafka_audit`, so that not even the package is imported before that.
"""

from __future__ import annotations

import warnings
from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from kafka_transaction_audit.testing import KafkaAudit

_in_use: list[KafkaAudit] = []


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.getgroup("kafka_audit").addoption(
        "--kafka-audit-output",
        metavar="DIR",
        help="Keep the reports of the fixture kafka_audit below this folder, not in a temporary one.",
    )


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Runs after the body of a test that did not fail."""
    for audit in _in_use:
        audit.warn_of_unchecked(f"{item.nodeid} (call)")


@pytest.fixture(scope="session")
def kafka_audit(
    pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[KafkaAudit]:
    """Audits running brokers: `kafka_audit(bootstrap_servers, unique="invoices").assert_passed()`."""
    # kafka-python warns twice for each type of message that it loads.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        from kafka_transaction_audit.testing import KafkaAudit

    folder = pytestconfig.getoption("--kafka-audit-output") or tmp_path_factory.mktemp(
        "kafka-audit"
    )
    audit = KafkaAudit(pytestconfig.invocation_params.dir / folder)
    _in_use.append(audit)
    yield audit
    _in_use.remove(audit)
    audit.warn_of_unchecked()  # Any later test might have looked at the result of another fixture.
