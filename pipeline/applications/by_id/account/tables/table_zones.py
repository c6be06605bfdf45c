"""Says what the runs know about each stretch of an input partition whose records go to a table."""

from typing import NamedTuple

from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.fates import Recount
from pipeline.applications.by_id.read.tables.former_topics import NO_END
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.model.delivery import Delivery

_NONE = range(0)


class TableZones(NamedTuple):
    """Ranges of offsets.

    Attributes:
        seen: Earlier runs have found each record to be in the table, or have stored it as missing.
        decided: The same, after this run.
        new_from: The job had not read this offset when the earlier run read the table.
        compared: This run's comparison has named each record that lacks its rows.
        uncompared: The comparison cannot say which of them need a row, but an older version shows which had one.
        records: They have left Kafka, and each was probably a record that needs a row.
        once_pending: They have left Kafka, but the earlier run has stored their batches.
        first_look: They had left Kafka before any run decided them.
        restart: They lie between the earlier position and a new checkpoint, and the job may drop records.
        oldest: They lie before the table's first row.
        has_gaps: Some of `records` have no row.
        vanished_count: The table has rows for so many fewer of the offsets that the earlier run has counted.
    """

    seen: range
    decided: range
    new_from: int
    oldest: range
    compared: range = _NONE
    uncompared: range = _NONE
    records: range = _NONE
    once_pending: range = _NONE
    first_look: range = _NONE
    restart: range = _NONE
    has_gaps: bool = False
    vanished_count: int = 0

    @property
    def may_lack_rows(self) -> bool:
        return bool(self.has_gaps or self.vanished_count or self.once_pending or self.restart)


def divide_log(judgement: PipelineJudgement, log: Log) -> TableZones:
    windows = judgement.windows
    earlier = windows.earlier.inputs.get(log.key)
    due = judgement.get_due(log.key)
    seen = _find_seen(earlier, due)
    first_row = judgement.find_first_row(log.key)
    zones = TableZones(
        seen=seen,
        decided=seen,
        new_from=max(earlier.position or 0, earlier.end_offset or 0) if earlier else NO_END,
        oldest=range(NO_END if first_row is None else first_row),
    )
    if judgement.doubt:
        return zones
    first_checked = max(due.start, judgement.find_first_delivered(log.key))
    # If retention has overtaken the job, `due` lies beyond its position.
    passed = min(due.stop, max(windows.timeline.find_passed(log), seen.stop))
    if windows.entry.outputs_per_input.min:
        # A lost record that the cleaner has removed is not found again either.
        whole_from = log.start if log.may_be_compacted and not windows.entry.upserts else 0
        zones = zones._replace(compared=range(max(first_checked, whole_from), due.stop))
    if windows.offsets and not windows.entry.upserts:
        zones = _add_uncompared(zones, judgement, log, passed)
    start = zones.records.start if zones.records else min(first_checked, passed)
    if seen and start <= seen.stop:
        start = min(start, seen.start)
    return zones._replace(decided=range(start, passed))


def _find_seen(earlier: Delivery | None, due: range) -> range:
    if earlier is None:
        return _NONE
    if earlier.decided_end_offset is not None:
        return range(earlier.decided_start_offset or 0, earlier.decided_end_offset)
    if earlier.compared_offset is None:
        return _NONE
    # Release 1.3 kept its ranges only while Kafka had the records.
    start = max(earlier.start_offset or 0, min(earlier.compared_offset, due.start))
    return range(start, min(earlier.due_offset or 0, earlier.position or 0))


def _add_uncompared(
    zones: TableZones, judgement: PipelineJudgement, log: Log, passed: int
) -> TableZones:
    """The offsets in a table can be checked even where Kafka has no record to compare them with."""
    windows = judgement.windows
    earlier = windows.earlier.inputs.get(log.key)
    is_continued = earlier is not None and earlier.decided_end_offset is not None
    if earlier and is_continued:
        vanished = (earlier.arrived_count or 0) - judgement.count(Recount.ARRIVED, log.key)
        zones = zones._replace(vanished_count=max(vanished, 0))
    if not windows.entry.outputs_per_input.min:
        return zones._replace(uncompared=range(passed), restart=_find_restart(judgement, log))
    start = windows.find_start(log)
    first_whole = log.start if log.may_be_compacted else 0
    end = min(max(judgement.get_due(log.key).start, first_whole), passed)
    zones = zones._replace(uncompared=range(end))
    if start is None or windows.entry.selects_records or log.may_be_compacted:
        return zones
    if earlier and earlier.pending_count and not windows.earlier.is_replaced:
        pending = range(max(earlier.due_offset or 0, start), min(earlier.end_offset or 0, end))
        zones = zones._replace(once_pending=pending)
    if not judgement.has_only_records[log.topic]:
        return zones
    records = range(start, end)
    return zones._replace(
        records=records,
        first_look=range(zones.seen.start if earlier else end),
        has_gaps=judgement.count(Recount.STORED, log.key) < len(records),
    )


def _find_restart(judgement: PipelineJudgement, log: Log) -> range:
    windows = judgement.windows
    checkpoint = windows.checkpoint
    earlier = windows.earlier.inputs.get(log.key)
    if not (checkpoint and earlier) or earlier.position is None:
        return _NONE
    began = checkpoint.start_offsets.get(log.key, 0)
    if earlier.query_id == checkpoint.query_id or began <= earlier.position:
        return _NONE
    readable = windows.logs.find_waits([(log, earlier.position)]).get(log.replica_id)
    has_records = earlier.position < log.start or (readable and readable.first_offset < began)
    return range(earlier.position, began) if has_records else _NONE
