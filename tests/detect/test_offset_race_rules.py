"""The conditions of `offset_race` that are not in SQL. Kafka 3.9.1 has fixed KAFKA-17507, and 4.0.0 KAFKA-17877."""

import pytest

from pipeline.bronze.coverage.files.segments import Segment
from pipeline.detect import offset_race
from pipeline.detect.common.fixed_coordinators import list_fix_proofs
from pipeline.detect.common.rows import (
    UNUSUAL_COMMITS,
    UNUSUAL_TXNS,
    CommittedOffset,
    PartitionTxnRow,
)
from pipeline.detect.offset_race import _EXPOSED_MARKERS, _UNJUDGED, _Unjudged
from pipeline.detect.offsets.race_signs import REWINDS, Rewind
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.version_bounds import name_value_format
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.detect.given_facts import for_cases, give_results, make_facts, make_log
from tests.detect.given_offsets import KEY
from tests.support.texts import has_facts

LOWER = CommittedOffset(
    **KEY,
    record_offset=20,
    committed_offset=79,
    commit_timestamp_ms=None,
    producer_id=7,
    producer_epoch=0,
    is_transactional=True,
    outcome="materialised",
    leader_epoch=3,
    previous_committed_offset=80,
    previous_is_transactional=True,
    previous_record_offset=10,
)
EARLY = PartitionTxnRow(
    0, OFFSETS_TOPIC, 0, 7, False, marker_offset=11, alignment=MarkerAlignment.EARLY_COMPLETION
)


def give_signs(commits=(), txns=(), earlier_epoch=3, kafka_version=None):
    """Returns facts in which the queries confirm every candidate."""

    def confirm_rewinds(rewinds, **_):
        window = {"window_ms": 0, "window_leader_epoch": earlier_epoch, "generation_offset": 15}
        return [Rewind(*rewind[:3], **window) for rewind in rewinds]

    results = {
        UNUSUAL_COMMITS: commits,
        UNUSUAL_TXNS: txns,
        REWINDS: confirm_rewinds,
        _EXPOSED_MARKERS: lambda markers, **_: [marker[:3] for marker in markers],
    }
    return make_facts(give_results(results), kafka_version=kafka_version)


def list_labels(facts):
    return [finding.label for finding in offset_race.find(facts)]


@for_cases(
    ("changes", "earlier_epoch", "labels"),
    {
        "the same leader": ({}, 3, ["regression"]),
        "the next leader": ({"leader_epoch": 4}, 3, ["healed"]),
        "an unknown leader": ({"leader_epoch": None}, 3, ["regression"]),
        "an unknown leader before": ({}, None, ["regression"]),
        "pending": ({"outcome": "pending"}, 3, []),
        "a reset by a tool": ({"is_transactional": False}, 3, []),
        "after a plain commit": ({"previous_is_transactional": False}, 3, []),
    },
)
def test_the_class_of_a_lower_commit(changes, earlier_epoch, labels):
    facts = give_signs([LOWER._replace(**changes)], earlier_epoch=earlier_epoch)
    assert list_labels(facts) == labels


@pytest.mark.parametrize("key", ["copy", "offsets_partition", "record_offset"])
def test_each_lower_commit_has_its_own_finding(key):
    assert list_labels(give_signs([LOWER, LOWER._replace(**{key: 30})])) == ["regression"] * 2


@for_cases(
    ("txns", "count"),
    {
        "early": ([EARLY], 1),
        "in time": ([EARLY._replace(alignment=MarkerAlignment.ALIGNED)], 0),
        "in a data topic": ([EARLY._replace(topic="orders")], 0),
        "two copies": ([EARLY, EARLY._replace(copy=1)], 2),
        "two partitions": ([EARLY, EARLY._replace(partition=1)], 2),
        "two offsets": ([EARLY, EARLY._replace(marker_offset=12)], 2),
    },
)
def test_an_early_completion_counts_only_for_offsets(txns, count):
    assert list_labels(give_signs(txns=txns)) == ["early_completion"] * count


@pytest.mark.parametrize(
    ("version", "labels"),
    [("3.9.0", ["regression", "early_completion"]), ("3.9.1", ["early_completion"]), ("4.0.0", [])],
)
def test_each_sign_ends_with_the_fix_of_its_defect(version, labels):
    facts = give_signs([LOWER], [EARLY], kafka_version=version)
    assert list_labels(facts) == labels
    assert (offset_race.DETECTOR.coverage.explain_skip(facts) is None) == bool(labels)


def give_upgrade(is_complete):
    """The transaction log has its first record of Kafka 4 at time 5,000. Clocks may differ by 1,000 ms."""
    select = give_results({_UNJUDGED: lambda unknown, **_: [_Unjudged(0, 17) for _ in unknown]})
    segment = Segment(1, 1, "", 0, formats=[(0, name_value_format(1), 50, 5_000)])
    return make_facts(select, [make_log(1, TXN_TOPIC, is_complete=is_complete)], segments=[segment])


@for_cases(
    ("is_complete", "with_unknown", "earlier_spans"),
    {
        "an earlier proof may be compacted": (False, True, [(0, NEVER, 4_000)]),
        "the log is complete": (True, True, []),
        "only proofs are wanted": (False, False, []),
    },
)
def test_the_time_before_the_first_proof_of_the_fix(is_complete, with_unknown, earlier_spans):
    proofs = list_fix_proofs(give_upgrade(is_complete), 17507, with_unknown=with_unknown)
    assert proofs["fixed_spans"] == [*earlier_spans, (0, 4_000, ALWAYS)]


def test_commits_are_unjudged_only_if_an_earlier_proof_may_be_compacted():
    explain = offset_race.DETECTOR.coverage.explain_unjudged
    assert has_facts(explain(give_upgrade(is_complete=False)), 17, "--kafka-version")
    assert explain(give_upgrade(is_complete=True)) is None
