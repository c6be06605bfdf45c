"""Remembers which offsets a night had read, when a run of the same name replaces it with another input.

Its tables are overwritten, so the offsets go into the run's folder of steps first. They stay there if the new run is
killed or repeated.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from pipeline.bronze.ingest.redaction import find_comparable_runs
from pipeline.model.summary import parse_summary
from pipeline.run.nights.last_reads import ReplacedRead, is_same_topic, read_replayed_rows
from pipeline.run.steps.handover import Origin
from pipeline.storage import store, unfinished
from pipeline.storage.tables.history import TopicPartition, has_progress


class _Note(NamedTuple):
    """`input_fingerprint` is that of the last night that was added."""

    input_fingerprint: str
    reads: dict[TopicPartition, ReplacedRead]


def note_replaced_night(output: str, history: Sequence[dict[str, Any]], origin: Origin) -> None:
    """Call it before the run writes a table. A repetition with the same input replaces nothing that was read."""
    runs = find_comparable_runs(history, origin.redaction)
    night = next((run for run in runs if run["run_id"] == origin.run_id), None)
    if night is None or not has_progress(night):
        return
    fingerprint = parse_summary(night["summary"])["input"]["fingerprint"]
    noted_fingerprint, reads = _read_note(output, origin.run_id)
    if fingerprint in (origin.input_fingerprint, noted_fingerprint):
        return
    for row in read_replayed_rows(output, origin.run_id):
        key = row["topic"], row["partition"]
        start, end = row["history_start_offset"], row["log_end_offset"]
        before = reads.get(key)
        is_same_log = before and is_same_topic(before.topic_id, row["topic_id"])
        if before and is_same_log and start <= before.end_offset:
            start, end = min(start, before.start_offset), max(end, before.end_offset)
        reads[key] = ReplacedRead(row["topic_id"], start, end)
    rows = [[*key, *read] for key, read in sorted(reads.items())]
    content = json.dumps({"input_fingerprint": fingerprint, "reads": rows})
    store.write_bytes(_locate(output, origin.run_id), content.encode())


def recall_replaced_reads(output: str, run_id: str) -> Mapping[TopicPartition, ReplacedRead]:
    """Returns for each partition the last stretch that the former nights of this name have read without a gap."""
    return _read_note(output, run_id).reads


def _locate(output: str, run_id: str) -> str:
    return store.join(output, unfinished.STEPS, run_id, "replaced.json")


def _read_note(output: str, run_id: str) -> _Note:
    address = _locate(output, run_id)
    if not store.exists(address):
        return _Note("", {})
    values = json.loads(store.read_bytes(address))
    reads = {(topic, number): ReplacedRead(*read) for topic, number, *read in values["reads"]}
    return _Note(values["input_fingerprint"], reads)
