"""An unstable offset is reported only if the coordinator's log has no commit that explains it."""

import io
import json
from itertools import count

import pytest
from rich.console import Console

from pipeline.answers.live.blocked import Blocked
from pipeline.bronze.cluster.messages import (
    EpochOffset,
    Fetched,
    Refusal,
    TopicPartition,
    Unreachable,
    UnsupportedRequest,
)
from pipeline.bronze.cluster.visit import groups as visit_groups
from pipeline.bronze.cluster.visit.cluster import visit_cluster
from pipeline.bronze.ingest.redaction import redact_visit
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.settings.config import Config
from pipeline.wire.sidecars.visit_file import UnstableOffset, read_visit
from tests.bronze.cluster.visit.test_visit_hidden import GuardedClient
from tests.support import builders

ORDERS = TopicPartition("orders", 0)
LAST_STABLE_OFFSET = 5


class CoordinatorClient(GuardedClient):
    """The offset of `billing` is unstable. The log has one commit of `committer` after its last stable offset."""

    def __init__(self, committer="other", unstable_answers=1000, **methods):
        super().__init__(groups=["billing"])
        self.committer = committer
        self.unstable_answers = unstable_answers
        self.answers = count()
        vars(self).update(methods)

    def fetch_group_offsets(self, broker, groups):
        is_stable = next(self.answers) >= self.unstable_answers
        return {"billing": {ORDERS: 7 if is_stable else Refusal("UNSTABLE_OFFSET_COMMIT", True)}}

    def list_offsets(self, broker, partitions, timestamp_ms, read_committed=False, **_):
        end = LAST_STABLE_OFFSET if read_committed else LAST_STABLE_OFFSET + 1
        return {partition.key: EpochOffset(end, 0) for partition in partitions}

    def fetch(self, broker, offsets):
        commit = builders.Rec(
            builders.offset_key(self.committer, *ORDERS), builders.offset_value(7)
        )
        batch = builders.batch(LAST_STABLE_OFFSET, [commit])
        return {log.key: Fetched(batch, 0, offset, offset + 1) for log, offset in offsets.items()}


def _raise(error):
    def fail(*_):
        raise error

    return fail


def _refuse_groups(broker, groups):
    return dict.fromkeys(groups, Refusal("GROUP_AUTHORIZATION_FAILED", False))


@pytest.fixture(autouse=True)
def _skip_pauses(monkeypatch):
    monkeypatch.setattr(visit_groups, "PAUSES_S", [0] * len(visit_groups.PAUSES_S))


def test_an_offset_without_a_pending_commit_fails_blocked():
    visit = read_visit(visit_cluster(CoordinatorClient()).encode())
    assert visit.unstable_offsets == (UnstableOffset("billing", *ORDERS, 0, 1),)
    blocked = Blocked(visit, {}, Config())
    answer = json.loads(blocked.format_json())
    assert answer["verdict"] == "failed"
    assert [(row["class"], row["group_id"]) for row in answer["findings"]] == [
        ("unstable", "billing")
    ]
    screen = io.StringIO()
    blocked.print_screen(Console(file=screen))
    for name in ("billing", "orders-0", "__consumer_offsets-0", "OFFSET_METADATA_TOO_LARGE"):
        assert name in screen.getvalue()


@pytest.mark.parametrize(
    ("script", "topics"),
    [({"committer": "billing"}, None), ({"unstable_answers": 6}, None), ({}, "payments")],
)
def test_a_commit_in_progress_and_other_topics_are_not_reported(script, topics):
    visit = visit_cluster(CoordinatorClient(**script), topics)
    assert (visit.unstable_offsets, visit.doubts, visit.are_groups_checked) == ((), (), True)


def test_a_log_that_cannot_be_read_to_its_end_is_a_doubt():
    visit = visit_cluster(CoordinatorClient(fetch=lambda *_: {}))
    assert (visit.unstable_offsets, len(visit.doubts), visit.are_groups_checked) == ((), 1, False)


def test_a_coordinator_that_has_begun_to_load_is_a_doubt():
    answers = iter([["billing"], Refusal("COORDINATOR_LOAD_IN_PROGRESS", True)])
    visit = visit_cluster(CoordinatorClient(list_groups=lambda _: next(answers)))
    assert (visit.unstable_offsets, len(visit.doubts)) == ((), 1)


@pytest.mark.parametrize(
    "script",
    [
        {"fetch_group_offsets": _refuse_groups},
        {"fetch_group_offsets": _refuse_groups, "list_groups": lambda _: []},
        {"fetch_group_offsets": _raise(UnsupportedRequest("too old"))},
        {"list_groups": _raise(Unreachable("down"))},
    ],
)
def test_groups_that_cannot_be_asked_are_a_note(script):
    visit = visit_cluster(CoordinatorClient(**script))
    assert (len(visit.list_notes()), visit.doubts, visit.are_groups_checked) == (1, (), False)


def test_the_group_is_redacted():
    visit = redact_visit(visit_cluster(CoordinatorClient()), Pseudonyms(bytes(32), None, []))
    assert len(visit.unstable_offsets) == 1
    assert b"billing" not in visit.encode()
