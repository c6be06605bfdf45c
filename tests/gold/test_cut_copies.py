"""A whole copy ends what a cut one has proven. Later records, retention and compaction refute nothing."""

import random
import shutil

import pytest

from pipeline.settings.config import Config
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import CURRENT
from tests.applications.by_position.plain_consumers import CASES, write_consumers
from tests.detect.small import OTHER, start
from tests.property.laws.losses import Target, lose_end
from tests.support import builders, harness
from tests.support.builders import ABORT, COMMIT, NOW_MS
from tests.support.following import PRODUCER_RULES, follow
from tests.support.log_layout import LogDir
from tests.support.plant import OLD, plant
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
DECLARED = Config(applications=[{"group": "billing"}])
COPY_MS = 10_000


def read_group(root, commits, *, log_start=20, cleaner_offset=0, uncopied_count=0):
    """`billing` has committed some offsets of `orders`, each at a time. The broker stopped at `COPY_MS` or later."""
    broker = LogDir(root)
    broker.segment("orders", 0, [builders.batch(offset, 10) for offset in range(log_start, 50, 10)])
    broker.segment("other", 0, [builders.marker(0, COMMIT, timestamp_ms=NOW_MS + COPY_MS)])
    key = builders.offset_key("billing", "orders", 0)
    batches = [
        builders.batch(
            number,
            [builders.Rec(key, builders.offset_value(offset, commit_ms=NOW_MS + at))],
            timestamp_ms=NOW_MS + at,
        )
        for number, (at, offset) in enumerate(commits)
    ]
    broker.segment(OFFSETS_TOPIC, 0, batches)
    broker.cleaner_offsets[OFFSETS_TOPIC, 0] = cleaner_offset
    broker.log_ends[OFFSETS_TOPIC, 0] += uncopied_count
    broker.finish(clean=not uncopied_count)
    return harness.read(root, DECLARED)


def describe_overtaken(result):
    return [
        (row.certainty, row.end_reason or row.status)
        for row in result.findings
        if row.label == "overtaken"
    ]


@shared_fixture
def overtaken(root, next_commit_ms, changes):
    first = read_group(root / "first", [(0, 5)])
    commits = [(0, 5), (next_commit_ms, 20), (COPY_MS + 5_000, 50)]
    later = read_group(root / "later", commits, **changes)
    return list(map(describe_overtaken, follow(first, later, codes=["application_offsets"])))


@pytest.mark.parametrize(
    ("next_commit_ms", "changes", "state"),
    [
        pytest.param(COPY_MS - 1, {}, "refuted", id="the first copy lacked a commit"),
        pytest.param(COPY_MS + 1, {}, "open", id="the group went on after the loss"),
        pytest.param(COPY_MS - 1, {"log_start": 30}, "open", id="retention"),
        pytest.param(COPY_MS - 1, {"cleaner_offset": 1}, "open", id="compaction"),
    ],
)
def test_only_a_commit_that_the_copy_lacked_refutes_a_loss(overtaken, state):
    assert overtaken == [[("proven", "new")], [("proven", state)]]


@shared_fixture
def with_shown_cut(root):
    audit = read_group(root, [(-3_600_000, 5)], uncopied_count=2)
    return describe_overtaken(follow(audit, codes=["application_offsets"])[0])


def test_commits_below_their_recovery_point_prove_no_loss(with_shown_cut):
    assert with_shown_cut == [("suspicion", "new")]


def list_alarms(result):
    return {
        (row.finding_id, row.certainty)
        for row in result.findings
        if row.status in CURRENT and row.severity != "info"
    }


@shared_fixture
def after_cut(root, kind, cut):
    logs = start(1, OTHER, at=-60_000).commit_regularly(-50_000, -40_000, OTHER)
    logs.transaction(0, kind=kind)
    logs.decide(60_000, OTHER)
    logs.write_one_broker(root / "whole").finish()
    logs.data = logs.data[: cut.get("data")]
    logs.states = logs.states[: cut.get("states")]
    logs.write_one_broker(root / "cut").finish()
    audits = [harness.read(root / name) for name in ("cut", "whole")]
    return *follow(*audits, codes=PRODUCER_RULES), *follow(audits[1], codes=PRODUCER_RULES)


@pytest.mark.parametrize("kind", [COMMIT, ABORT])
@pytest.mark.parametrize("cut", [{"data": -1}, {"states": -6}], ids=["marker", "transaction"])
def test_the_whole_copy_of_a_producer_counts_as_if_it_were_alone(after_cut):
    cut, then_whole, whole = after_cut
    assert "proven" in {certainty for _, certainty in list_alarms(cut)}
    assert list_alarms(then_whole) == list_alarms(whole) == set()


@shared_fixture
def after_false_hang(root):
    """The cut copy ends before an ABORT marker. The producer's later commits make its open records look committed."""
    logs = start(1, OTHER, at=-60_000).commit_regularly(-50_000, -40_000)
    logs.transaction(0, kind=ABORT)
    copied = len(logs.data) - 1
    logs.commit_regularly(5_000, 20_000)
    logs.decide(60_000, OTHER)
    logs.write_one_broker(root / "whole").finish()
    logs.data = logs.data[:copied]
    logs.write_one_broker(root / "cut").finish()
    return follow(*(harness.read(root / name) for name in ("cut", "whole")), codes=PRODUCER_RULES)


def test_a_marker_that_the_copy_lacked_has_torn_nothing(after_false_hang):
    cut, then_whole = after_false_hang
    assert any(proof.points_to_commit for proof in cut.proofs)
    assert list_alarms(then_whole) == set()


@shared_fixture
def after_copy_without_checkpoints(root):
    plant("wrong_outcome", recording(OLD) / "logs", root / "whole")
    left_out = shutil.ignore_patterns("orders-*", "*-offset-checkpoint", ".kafka_cleanshutdown")
    shutil.copytree(root / "whole", root / "cut", ignore=left_out)
    audits = [harness.read(root / name) for name in ("cut", "whole")]
    return *follow(*audits, codes=["marker_audit"]), *follow(audits[1], codes=["marker_audit"])


def test_the_same_logs_of_stopped_brokers_settle_an_unproven_finding(
    after_copy_without_checkpoints,
):
    cut, then_whole, whole = map(list_alarms, after_copy_without_checkpoints)
    assert {certainty for _, certainty in cut} == {"consistent_with"}
    assert {certainty for _, certainty in whole} == {"proven"}
    assert then_whole == whole


def write_reset(root):
    """The group commits -2 at offset 10, where the log starts at 40. Later it commits again."""
    name = "reset_to_earliest"
    write_consumers(root, cases={name: CASES[name]})
    return Config(applications=[{"group": name}])


def list_skips(result):
    return [row.certainty for row in result.findings if row.label == "skipped"]


@shared_fixture
def skips_of_cut_commits(root):
    config = write_reset(root)
    last_offset = max(row["record_offset"] for row in harness.read(root).offsets)
    loss = lose_end(root, Target(OFFSETS_TOPIC, 0, last_offset, False), random.Random(0))
    assert loss.is_shown
    return list_skips(*follow(harness.read(root, config), codes=["consumer_history"]))


def test_cut_commits_do_not_prove_that_a_group_has_stopped_after_a_reset(skips_of_cut_commits):
    assert skips_of_cut_commits == ["suspicion"]


@shared_fixture
def skips_after_missing_topic(root):
    config = write_reset(root / "whole")
    shutil.copytree(root / "whole", root / "cut", ignore=shutil.ignore_patterns("reset_to_*"))
    audits = [harness.read(root / name, config) for name in ("cut", "whole")]
    return list(map(list_skips, follow(*audits, codes=["consumer_history"])))


def test_a_copy_without_the_topic_does_not_make_a_reset_harmless(skips_after_missing_topic):
    assert skips_after_missing_topic == [[], ["consistent_with"]]
