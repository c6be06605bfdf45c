"""The first lines of every report: what a timeout aborted, and who waits."""

from collections.abc import Container, Sequence
from functools import partial

from pipeline.answers.copy_tables import CopyTables, open_copies
from pipeline.answers.logs.partitions import describe_blockers, is_partly_read, list_replica_hangs
from pipeline.answers.producers.timeouts import IsSelected, summarise_timeouts
from pipeline.answers.producers.transactions import index_hanging, is_flink
from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from pipeline.detect.hangs.open_transactions import HANGING, UNDECIDED
from pipeline.detect.slow_transaction import LONG_RUNNING
from pipeline.model.finding import Coordinates, Finding
from pipeline.model.summary import Summary, WaitingKind
from pipeline.model.text import format_count
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.report.words import Row, name_partition
from pipeline.storage.tables.run_tables import RunTables
from schemas.codes import INTERNAL_TOPICS, TWO_PHASE_TIMEOUT_MS

_NOT_ABOUT_READING = (
    DoubtKind.FINDING_LIMIT,
    DoubtKind.UNCOUNTED_APPLICATION,
    DoubtKind.UNPROVEN_COUNT,
    DoubtKind.UNPROVEN_SKIP,
    DoubtKind.UNPROVEN_STALL,
    DoubtKind.STORE_NOT_CHECKED,
)
NONE_OPEN_IN_READ_PART = (
    "No transaction is open in the logs that were read. "
    "Consumers may wait in the parts that were not read."
)


def build_overview(
    tables: RunTables, summary: Summary, findings: Sequence[Finding], is_selected: IsSelected
) -> dict[str, str]:
    """Returns `overview` of `summary.json`: `waiting` and its kind, and `timeouts` where there were any.

    `is_selected` says whether the user's selection includes a transaction.
    """
    copies = open_copies(tables, summary, findings)
    if not copies:
        return {}
    copy = copies[0]
    scope = f"In the newest of {len(copies)} copies ({copy.log_dir}): " if copies[1:] else ""
    kind, waiting = _describe_waiting(copy, summary, is_selected)
    texts = summarise_timeouts(copy, is_selected) | {"waiting": waiting}
    overview = {name: scope + text for name, text in texts.items() if text}
    return overview | {"waiting_kind": kind.value}


def _describe_waiting(
    copy: CopyTables, summary: Summary, is_selected: IsSelected
) -> tuple[WaitingKind, str]:
    hanging = index_hanging(copy)

    def rank(row: Row) -> tuple[bool, bool, bool, bool, bool, int]:
        is_hanging = (name_partition(row), row["first_offset"]) in hanging
        is_internal = row["topic"] in INTERNAL_TOPICS
        is_proven = row["judgement"] in HANGING
        return (
            not is_proven,
            not is_hanging,
            row["judgement"] not in UNDECIDED,
            not (is_flink(copy, row) or _is_old(copy, row)),
            is_internal,
            row["after_ms"] or copy.end_ms,
        )

    blockers = [row for row in copy.blockers.values() if is_selected(_locate(row))]
    classify = partial(_classify, copy, hanging, _find_slow_ids(copy))
    kind = classify(blockers)
    hangs = list_replica_hangs(copy) if kind is not WaitingKind.BLOCKED else []
    if selected := [row for row in hangs if is_selected(row.coordinates)]:
        more = f" (and {len(selected) - 1:,} more like it)" if len(selected) > 1 else ""
        return WaitingKind.BLOCKED, f"{selected[0].title}{more}."
    if blockers:
        if any(row["judgement"] in HANGING for row in blockers):
            # Beside a hang, an ordinary open transaction would look like another one.
            blockers = select_unusual(copy, blockers)
        return kind, describe_blockers(copy, sorted(blockers, key=rank))
    if blocked := {*copy.blockers, *((row.topic, row.partition) for row in hangs)}:
        kind = WaitingKind.BLOCKED if hangs else classify(list(copy.blockers.values()))
        return (
            kind,
            f"Transactions outside the selection block {format_count(len(blocked), 'partition')}.",
        )
    return _describe_none_open(copy, summary)


def select_unusual(copy: CopyTables, open_rows: Sequence[Row]) -> list[Row]:
    """Leaves out the ordinary open transactions, which every running producer has."""
    classify = partial(_classify, copy, index_hanging(copy), _find_slow_ids(copy))
    return [row for row in open_rows if classify([row]) is not WaitingKind.ORDINARY]


def _find_slow_ids(copy: CopyTables) -> set[str | None]:
    # A finding without an end is about a transaction that is still open.
    return {
        finding.transactional_id
        for finding in copy.findings
        if finding.is_of(LONG_RUNNING) and finding.last_timestamp_ms is None
    }


def _classify(
    copy: CopyTables,
    hanging: Container[tuple[str, int | None]],
    slow_ids: Container[str | None],
    blockers: Sequence[Row],
) -> WaitingKind:
    if any(
        row["judgement"] in (*HANGING, *UNDECIDED)
        or (name_partition(row), row["first_offset"]) in hanging
        or row["transactional_id"] in slow_ids
        or _is_old(copy, row)
        for row in blockers
    ):
        return WaitingKind.BLOCKED
    if any(row["judgement"] not in (TxnJudgement.OPEN, TxnJudgement.IN_FLIGHT) for row in blockers):
        return WaitingKind.UNKNOWN
    if any(is_flink(copy, row) or _is_two_phase(copy, row) for row in blockers):
        return WaitingKind.EXTERNAL
    return WaitingKind.ORDINARY


def _is_old(copy: CopyTables, blocker: Row) -> bool:
    end = copy.early_ends.get(blocker["producer_id"])
    return end is not None and end.is_old(copy.find_open_until(blocker))


def _is_two_phase(copy: CopyTables, blocker: Row) -> bool:
    transaction = copy.unfinished_transactions.get(blocker["producer_id"])
    return transaction is not None and transaction["txn_timeout_ms"] == TWO_PHASE_TIMEOUT_MS


def _describe_none_open(copy: CopyTables, summary: Summary) -> tuple[WaitingKind, str]:
    """Says how much it means that the audit has found no open transaction."""
    replicas = [row for row in copy.partitions.values() if row["topic"] not in INTERNAL_TOPICS]
    if not replicas or (summary["could_not_judge"] and not summary["coverage"]["batches"]):
        return (
            WaitingKind.UNKNOWN,
            "It is unknown whether consumers wait: no data partition was read.",
        )
    are_logs_in_doubt = any(doubt.kind not in _NOT_ABOUT_READING for doubt in read_doubts(summary))
    if are_logs_in_doubt or any(is_partly_read(copy, row) for row in replicas):
        return WaitingKind.UNKNOWN, NONE_OPEN_IN_READ_PART
    if summary["input"].get("only_some_topics"):
        return (
            WaitingKind.NOBODY,
            "No read_committed consumer of the selected topics waits at the end of this copy.",
        )
    return WaitingKind.NOBODY, "No read_committed consumer waits at the end of this copy."


def _locate(partition_txn: Row) -> Coordinates:
    return Coordinates(*map(partition_txn.get, Coordinates._fields))
