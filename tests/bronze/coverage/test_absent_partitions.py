"""A copy that lacks partitions of its cluster cannot pass, unless it shows that they were deleted."""

import shutil

import pytest

from pipeline.bronze.coverage.completeness import find_gaps
from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from pipeline.bronze.coverage.open_questions import list_questions
from pipeline.bronze.inputs.metadata import HIGH_WATERMARKS
from pipeline.gold.registry.extents import list_doubts
from pipeline.model.verdict import Verdict
from pipeline.settings.config import Config
from pipeline.settings.sections import Selection
from tests.bronze.inputs.forms import make_input
from tests.planting.copied import read_checkpoint
from tests.spark.audits import run_audit
from tests.support import harness, log_layout
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture

METADATA, CHECKPOINTS, DELETED = "__cluster_metadata-0", "*-offset-checkpoint", "*-delete"
GONE, KEPT = ("re-gone", 0), ("re-keep", 0)
"""Transactions of the recording 51a list both. The first was then deleted."""
CASES = {
    "whole": ((), set()),
    "only the checkpoints show the deletion": ((METADATA, DELETED), set()),
    "only the metadata log shows it": ((CHECKPOINTS, DELETED), set()),
    "only the renamed folder shows it": ((METADATA, CHECKPOINTS), set()),
    "nothing shows it": ((METADATA, CHECKPOINTS, DELETED), {GONE}),
    "transactions list an absent one": ((METADATA, CHECKPOINTS, "re-keep-0"), {KEPT}),
    "the metadata log lists an absent one": ((CHECKPOINTS, "re-keep-0"), {KEPT}),
}


def copy_without(root, patterns):
    ignore = shutil.ignore_patterns(".kafka_cleanshutdown", *patterns)
    return shutil.copytree(recording("51a") / "logs", root / "logs", ignore=ignore)


def find_absent(logs, config=None):
    doubts = list_questions(harness.read(logs, config), [], [])
    assert {doubt.kind for doubt in doubts} <= {DoubtKind.ABSENT_PARTITION}
    return {key for doubt in doubts for key in doubt.partitions}


@shared_fixture
def absent(root, case):
    return find_absent(copy_without(root, CASES[case][0]))


@pytest.mark.parametrize("case", CASES)
def test_a_listed_partition_is_asked_for_unless_it_was_deleted(absent, case):
    assert absent == CASES[case][1]


@shared_fixture
def absent_of_selection(root, topics):
    logs = copy_without(root, (METADATA, CHECKPOINTS, "re-keep-0"))
    return find_absent(logs, Config(selection=Selection(topics=topics)))


@pytest.mark.parametrize(("topics", "expected"), [("re-topic", set()), ("re-*", {KEPT})])
def test_a_topic_can_be_left_out_on_purpose(absent_of_selection, expected):
    assert absent_of_selection == expected


@shared_fixture
def doubted_with_checkpoints(root, topics):
    config = Config(selection=Selection(topics=topics))
    doubts = list_doubts(harness.read(copy_without(root, ("re-keep-0",)), config))
    return {key for doubt in doubts for key in doubt.partitions}


@pytest.mark.parametrize(("topics", "expected"), [("re-topic", set()), ("re-*", {KEPT})])
def test_it_can_also_be_left_out_if_the_checkpoints_list_it(doubted_with_checkpoints, expected):
    assert doubted_with_checkpoints == expected


def lose_disk(root):
    """Leaves out two partitions together with their lines in the checkpoints, as if they were on another disk."""
    logs = copy_without(root, (METADATA, "re-keep-0", "__transaction_state-0"))
    for file in logs.glob(f"*/{CHECKPOINTS}"):
        offsets = read_checkpoint(file)
        kept = offsets.keys() - {KEPT, ("__transaction_state", 0)}
        file.write_bytes(log_layout.offset_checkpoint({key: offsets[key] for key in kept}))
    return logs


@shared_fixture
def absent_with_disk(root):
    return find_absent(lose_disk(root))


def test_the_checkpoints_of_some_disks_show_no_deletion(absent_with_disk):
    assert absent_with_disk == {KEPT}


def test_doctor_names_what_it_can_see_without_the_transactions(tmp_path):
    (gap,) = find_gaps(str(lose_disk(tmp_path / "disk")))
    assert "__transaction_state" in gap.what
    logs = copy_without(tmp_path / "topic", (CHECKPOINTS, "re-keep-0"))
    no_checkpoint, no_topic = find_gaps(str(logs))
    assert HIGH_WATERMARKS in no_checkpoint.what
    assert "re-keep-0" in no_topic.what


@shared_fixture
def doubts_of_dump(root, is_cut):
    dump = make_input("08a", "dump", root / "dump")
    (text,) = dump.glob("*/d-idem-0/*.log.txt")
    if is_cut:
        lines = text.read_text().splitlines(keepends=True)
        text.write_text("".join(lines[:10]))
    return [(doubt.kind, doubt.partitions) for doubt in list_doubts(harness.read(text.parent))]


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_dump_that_ends_below_its_snapshot_lacks_a_piece(doubts_of_dump, is_cut):
    assert doubts_of_dump == [(DoubtKind.MISSING_PIECE, {("d-idem", 0)})] * is_cut


@pytest.mark.slow
def test_a_night_without_new_transactions_still_asks_for_the_partition(spark, tmp_path):
    logs = copy_without(tmp_path, (METADATA, CHECKPOINTS, "re-keep-0"))
    for run_id in ("monday", "tuesday"):
        result = run_audit(spark, logs, tmp_path / "out", incremental=True, run_id=run_id)
        assert result.verdict is Verdict.UNKNOWN
        assert [doubt.partitions for doubt in read_doubts(result.summary)] == [{KEPT}]
    assert result.summary["night"]["continued_from"] == "monday"
