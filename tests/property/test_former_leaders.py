"""A leader that is cut off lacks the marker that its successor got. That is no hang, and gets no abort."""

from dataclasses import replace

import pytest

from pipeline.bronze.cluster.messages import Refusal, Unreachable
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC
from tests.property.aged_cluster import AgedCluster
from tests.property.simulated_client import SimulatedClient
from tests.support import harness
from tests.support.builders import ABORT
from tests.support.doubts import list_doubts
from tests.support.shared_fixtures import shared_fixture

SEED = 28
"""A healthy cluster of two brokers."""
CONFIRMS, IS_SUCCESSOR, IS_SILENT = "confirms", "knows a later epoch", "does not answer"


class CutOffClient(SimulatedClient):
    """One leader's log ends before an ABORT marker. The followers of `topic` answer as `follower` says."""

    def __init__(self, follower, topic=None):
        cluster = AgedCluster(SEED)
        super().__init__(cluster)
        self.name, rows = next(_list_logs_before_abort(cluster))
        leader = cluster.life.partitions[self.name].leader
        kept = rows[:-1]
        cluster.replicas[leader, self.name] = replace(
            cluster.get_leader(self.name), rows=kept, kept=kept, end=rows[-1][0]
        )
        self._follower, self._topic = follower, topic or self.name[0]

    def list_offsets(self, broker, partitions, timestamp_ms, **options):
        partitions = list(partitions)
        answers = super().list_offsets(broker, partitions, timestamp_ms, **options)
        for partition in partitions:
            if partition.topic == self._topic and broker != partition.leader:
                if self._follower == IS_SILENT:
                    raise Unreachable("it does not answer")
                if self._follower == IS_SUCCESSOR:
                    answers[partition.key] = Refusal("FENCED_LEADER_EPOCH", is_retriable=True)
        return answers

    def select_hangs(self, findings):
        hangs = (row for row in findings if row["code"] == "hanging_transaction")
        return [row for row in hangs if (row["topic"], row["partition"]) == self.name]


def _list_logs_before_abort(cluster):
    for name in cluster.life.partitions:
        rows = cluster.get_leader(name).rows
        if name[0] not in INTERNAL_TOPICS and rows and rows[-1][1].outcome == ABORT:
            yield name, rows


def has_abort(findings):
    steps = (step for row in findings for step in row["advice_steps"])
    return any(" abort --topic" in (step["command"] or "") for step in steps)


def test_blocked_believes_a_leader_that_its_followers_confirm():
    client = CutOffClient(CONFIRMS)
    assert has_abort(client.select_hangs(client.run_blocked(read_markers=True)["findings"]))


@pytest.mark.parametrize(
    ("follower", "topic", "role"),
    [
        (IS_SUCCESSOR, None, "leader"),
        (IS_SILENT, None, "leader"),
        (IS_SUCCESSOR, TXN_TOPIC, "coordinator"),
    ],
)
def test_blocked_cannot_tell_without_that(follower, topic, role):
    answer = CutOffClient(follower, topic).run_blocked(read_markers=True)
    assert answer["verdict"] == "unknown"
    assert " abort --topic" not in str(answer)
    assert f"its {role} on broker" in str(answer)


@shared_fixture
def audited(root, follower):
    """Whether a fetched copy has a proven finding about the missing marker, an abort, and a doubt."""
    CutOffClient(follower).run_fetch(root)
    audit = harness.read(root)
    codes = ("hanging_transaction", "marker_audit")
    faults = [row for row in audit.findings if row["code"] in codes and row["severity"] != "info"]
    is_proven = any(row["certainty"] == "proven" for row in faults)
    return is_proven, has_abort(audit.findings), bool(list_doubts(audit))


@pytest.mark.spark
@pytest.mark.slow
@pytest.mark.parametrize("follower", [CONFIRMS, IS_SUCCESSOR, IS_SILENT])
def test_the_audit_by_address_needs_the_followers_too(audited, follower):
    is_proven, advises_abort, has_doubt = audited
    assert is_proven == advises_abort == (follower == CONFIRMS)
    assert is_proven or has_doubt
