"""Decisions that a coordinator lost, and markers that it did not send: what brokers do wrong when they crash.

A coordinator loads its log up to its end, not up to the high watermark (Kafka:
`TransactionStateManager.loadTransactionMetadata`). After a crash it may so write markers for a Prepare* that no other
replica has; when another one leads later, that record is cut off and the transaction is decided anew.

From 4.3.0 on it takes a partition that has no leader for a deleted one: it skips its marker and declares the
transaction complete (KAFKA-20734).
"""

import re
from pathlib import Path
from typing import Any

from pipeline.replay.coordinator.transaction_state import PREPARE
from tests.support import harness

Decision = tuple[str, int, int, int]
"""Transactional id, offset, state and epoch of a Prepare*."""
Skipped = tuple[str, str, int]
"""Transactional id, topic and partition of a marker that was not sent."""
_SKIPPED = re.compile(
    r"leader endpoint for partitions (.+?) while trying to send transaction markers for (\S+?), these partitions"
)
_PARTITION = re.compile(r"([\w.-]+)-(\d+)")


def read_decisions(broker: Path) -> set[Decision]:
    """Returns the Prepare* records in the log of one broker, replicated or not."""
    replayed = harness.read(broker)
    return {
        (row["transactional_id"], row["offset"], row["state"], row["producer_epoch"])
        for row in replayed.steps
        if row["state"] in PREPARE
    }


def is_lost_decision(finding: dict[str, Any], copy: Path, evidence: set[Decision]) -> bool:
    """Whether a finding is about a decision that an earlier copy had and that this copy has lost."""
    if (finding["code"], finding["class"]) != ("marker_audit", "wrong_outcome"):
        return False
    steps = harness.read(copy).steps
    steps_by_offset = {
        row["offset"]: (row["state"], row["producer_epoch"])
        for row in steps
        if row["transactional_id"] == finding["transactional_id"]
    }
    return any(
        name == finding["transactional_id"] and steps_by_offset.get(offset, decision) != decision
        for name, offset, *rest in evidence
        for decision in [tuple(rest)]
    )


def read_skipped_markers(cluster: Path) -> set[Skipped]:
    """Returns the markers that the brokers logged as skipped, including those for deleted partitions."""
    broker_logs = "".join(
        file.read_text(errors="replace") for file in cluster.glob("broker-*/output.txt")
    )
    return {
        (transactional_id, topic, int(number))
        for partitions, transactional_id in _SKIPPED.findall(broker_logs)
        for topic, number in _PARTITION.findall(partitions)
    }


def is_skipped_marker(finding: dict[str, Any], skipped: set[Skipped]) -> bool:
    """Whether a finding is about a transaction whose marker a broker logged as skipped."""
    is_missing = finding["class"] in ("missing", "vanished")
    is_about_marker = is_missing or finding["code"] in ("hanging_transaction", "lso_pinned")
    marker_key = (finding["transactional_id"], finding["topic"], finding["partition"])
    return is_about_marker and marker_key in skipped
