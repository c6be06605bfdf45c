"""Does what a user does: applies each resume file, consumes, and holds the result against what the run has printed."""

import re
from pathlib import Path
from unittest import mock

import pytest

import kafka_transaction_audit as kta
from pipeline.mirror.compare import pairs
from pipeline.mirror.report.group_texts import describe_file
from tests.mirror.clusters import TextCluster, copy_both, run_tasks_here, serve
from tests.mirror.model import DISTINCT, Migration
from tests.support import builders
from tests.support.counts import choose_count

pytestmark = pytest.mark.slow
MODES = ("current", "older", "since")


def compare(seeds, folder, mode):
    """Returns each migration whose group gets a file, with the printed promise and the offsets of that file."""
    migrations = [Migration(seed, is_source_older=mode == "older") for seed in seeds]
    source, target = TextCluster("east"), TextCluster("west")
    for migration in migrations:
        migration.write(source, target)
    options = {"output": folder / "output", "target_prefix": "east."}
    with run_tasks_here(), serve([source, target]), mock.patch.object(pairs, "CONTEXT_OFFSETS", 2):
        if mode == "since":
            run = kta.mirror(
                bootstrap_servers="east.invalid:1",
                target_bootstrap_servers="west.invalid:1",
                settings={"selection.since_ms": builders.NOW_MS + 150},
                **options,
            )
        else:
            run = kta.mirror(
                *copy_both(folder, source, target, is_source_older=mode == "older"), **options
            )
    promises = {group["group_id"]: describe_file(group) for group in run.summary["groups"]}
    return [
        (migration, promises[migration.group_id], read_offsets(file))
        for migration in migrations
        if (file := run.resume_files.get(migration.group_id))
    ]


def read_offsets(file):
    rows = (line.split(",") for line in Path(file).read_text().split())
    return {(topic, int(partition)): int(offset) for topic, partition, offset in rows}


def check_failover(migration, promise, offsets, mode):
    case = migration.case
    skipped, repeat_count = case.fail_over(offsets.get((migration.target_topic, 0)))
    if mode == "since":  # The run says that it does not know the other writers of earlier times.
        skipped = [word for word in skipped if not word.startswith("other=")]
    assert not skipped
    if migration.has_added_partition:
        assert offsets[migration.target_topic, 1] == 0
    is_bound, printed = re.search(r"skips 0, repeats (up to )?(\d+)", promise).groups()
    # Among identical records, a repeat that makes up for a loss leaves the same logs as a sound mirror.
    if case.contents == DISTINCT or not (case.loses and case.restarts):
        assert repeat_count <= int(printed)
    if not is_bound and case.contents == DISTINCT and not (case.source_start or case.is_compacted):
        assert repeat_count == int(printed)
    if migration.is_repartition:
        assert promise.startswith("exact")


@pytest.mark.parametrize("mode", MODES)
def test_a_failover_costs_what_was_printed(tmp_path, mode):
    seeds = range(choose_count(usual=150, large=1500))
    failovers = compare(seeds, tmp_path, mode)
    assert len(failovers) > len(seeds) / 2
    assert any(migration.case.is_reversed for migration, *_ in failovers)
    assert mode == "older" or any(migration.is_repartition for migration, *_ in failovers)
    for failover in failovers:
        try:
            check_failover(*failover, mode)
        except AssertionError as error:
            error.add_note(repr(failover))
            raise
