"""Leads from a subject or a finding to its picture: it finds the marks, selects the rows, and draws them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from kafka_transaction_audit import transforms
from kafka_transaction_audit.pictures import (
    coordinator,
    group,
    partition,
    producer,
    selection,
    style,
    transactional_id,
)
from kafka_transaction_audit.pictures.copies import OneCopy, keep_copy
from kafka_transaction_audit.pictures.marks import (
    find_marks,
    mark_finding,
    mark_findings,
    mark_records,
)
from kafka_transaction_audit.pictures.rows import Mark, NothingToDraw
from kafka_transaction_audit.pictures.thinning import MAX_MARKS, compute_once, match_partition
from pipeline.detect import duplicate_batch, hanging_transaction, lso_pinned, sequence_gap
from pipeline.model.finding import Finding
from pipeline.silver.views import derive_table
from pipeline.transforms.extent import LOG
from pipeline.transforms.logs import Logs
from pipeline.transforms.partitions import replay_partition_txns
from schemas import silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.table import Table

if TYPE_CHECKING:
    from plotly.graph_objects import Figure


class Drawer(NamedTuple):
    """Draws the subjects of some logs.

    Attributes:
        known_marks: The findings of an audit. With None, the DataFrame functions look for faults.
        focus: Where a picture opens. By default that is its first mark.
        copy: The copy of the cluster. By default it is the last one that has the subject.
        read_stored: Returns a table of an audit's replay. With None, the same replay runs on the logs.
    """

    logs: Logs
    known_marks: Sequence[Mark] | None
    focus: Mark | None = None
    copy: int | None = None
    read_stored: Callable[[Table], DataFrame] | None = None

    def draw_producer(self, producer_id: int, topic: str | None = None) -> Figure:
        is_own = F.col("producer_id") == producer_id
        name = f"batch of producer {producer_id}"
        if topic is not None:
            is_own &= F.col("topic") == topic
            name += f" in topic {topic!r}"
        logs = keep_copy(self.logs, self.logs.batches.where(is_own), name, self.copy)
        history = _compute_history(logs.batches.where(is_own))
        marks, notes = self._list_marks(
            logs,
            history,
            lambda mark: (
                mark.producer_id == producer_id and mark.is_in_partition and not mark.is_consequence
            ),
        )
        rows = selection.select_producer(history, producer_id, marks)
        owner = selection.find_owners(logs, [producer_id]).get(producer_id)
        return producer.draw(rows._replace(notes=[*notes, *rows.notes], transactional_id=owner))

    def draw_transactional_id(self, name: str) -> Figure:
        logs = self._keep_copy_of_id(name)
        producer_ids = selection.list_producer_ids(logs, name)
        history = _compute_history(logs.batches.where(F.col("producer_id").isin(*producer_ids)))
        marks, notes = self._list_marks(
            logs,
            history,
            lambda mark: (
                not mark.is_consequence
                and (mark.transactional_id == name or mark.producer_id in producer_ids)
            ),
        )
        txns = self._read_replayed(silver.PARTITION_TXN, logs, history)
        history = selection.add_transaction(history, txns)
        rows = selection.select_transactional_id(logs, name, history, marks)
        return transactional_id.draw(rows._replace(notes=[*notes, *rows.notes]))

    def draw_coordinator(self, name: str | None = None) -> Figure:
        if name is not None:
            logs = self._keep_copy_of_id(name)
        elif self.logs.transaction_state.isEmpty():
            return style.draw_nothing(f"The logs have no record of {TXN_TOPIC}")
        else:
            logs = keep_copy(self.logs, self.logs.transaction_state, TXN_TOPIC, self.copy)
        rows = selection.select_coordinator(logs.transaction_state, name)
        return coordinator.draw(rows._replace(notes=logs.notes))

    def draw_partition(self, topic: str, number: int) -> Figure:
        is_own = match_partition(topic, number)
        name = f"batch in partition {topic}-{number}"
        logs = keep_copy(self.logs, self.logs.batches.where(is_own), name, self.copy)
        history = None
        if self.known_marks is None:
            history = _compute_history(logs.batches.where(is_own))
        marks, notes = self._list_marks(
            logs,
            history,
            lambda mark: mark.is_in_partition and (mark.topic, mark.partition) == (topic, number),
        )
        holds = self._read_replayed(silver.LSO, logs, logs.batches.where(is_own)).where(is_own)
        rows = selection.select_partition(logs, topic, number, holds, marks)
        return partition.draw(rows._replace(notes=[*notes, *rows.notes]))

    def draw_group(self, group_id: str) -> Figure:
        commits = self.logs.offset_commits.where(F.col("group_id") == group_id)
        logs = keep_copy(self.logs, commits, f"offset commit of group {group_id!r}", self.copy)
        marks, notes = self._list_marks(
            logs,
            None,
            lambda mark: mark.group_id == group_id and mark.offset_topic == OFFSETS_TOPIC,
        )
        rows = selection.select_group(logs, group_id, marks)
        return group.draw(rows._replace(notes=[*notes, *rows.notes]))

    def _read_replayed(self, table: Table, logs: OneCopy, batches: DataFrame) -> DataFrame:
        """Returns `silver.partition_txn` or `silver.lso` of a copy, at least for the partitions of some batches.

        For `silver.lso`, the batches must be those of one partition.
        """
        if self.read_stored is not None:
            return self.read_stored(table).where(F.col("copy") == logs.number)
        partitions = batches.select(*LOG).distinct()
        whole = logs.batches.join(partitions, LOG, "left_semi")
        txns = replay_partition_txns(whole, logs.transaction_state, logs.extent)
        txns = compute_once(txns.join(partitions, LOG, "left_semi"))
        return txns if table is silver.PARTITION_TXN else derive_table(table, txns)

    def _keep_copy_of_id(self, name: str) -> OneCopy:
        records = self.logs.transaction_state.where(F.col("transactional_id") == name)
        return keep_copy(self.logs, records, f"record of transactional id {name!r}", self.copy)

    def _list_marks(
        self, logs: OneCopy, history: DataFrame | None, is_own: Callable[[Mark], bool]
    ) -> tuple[list[Mark], list[str]]:
        """Returns the first marks of a subject, beginning with the focus, and the notes of its picture so far."""
        marks = [self.focus] if self.focus else []
        if self.known_marks is not None:
            drawn = {mark.finding_id for mark in marks} - {None}
            marks += [
                mark for mark in self.known_marks if is_own(mark) and mark.finding_id not in drawn
            ]
        elif history is not None:
            marks += find_marks(logs, history)
        marks = list(dict.fromkeys(marks))
        notes = [f"Only the first {MAX_MARKS} faults are marked."] if marks[MAX_MARKS:] else []
        titles = [mark.title for mark in marks[:1] if mark.title]
        return marks[:MAX_MARKS], [*titles, *logs.notes, *notes]


def _compute_history(batches: DataFrame) -> DataFrame:
    return compute_once(transforms.producer_history(batches))


def draw_first(
    logs: Logs,
    findings: Sequence[Finding],
    wanted: Sequence[Finding],
    read_stored: Callable[[Table], DataFrame],
) -> Figure | None:
    """Takes all findings of a run, and draws the first wanted one whose subject the logs have.

    The result is the first of its pictures that marks it. If none does, it is the first that can be drawn.
    """
    marks = mark_findings(findings)
    for finding in wanted:
        unmarked = []
        drawer = Drawer(logs, marks, mark_finding(finding), read_stored=read_stored)
        for draw in _list_pictures(drawer, finding):
            try:
                figure = draw()
            except NothingToDraw:
                continue
            has_place = finding.first_offset is not None or mark_records(finding) is not None
            if not has_place or style.is_marked(figure, finding.finding_id):
                return figure
            unmarked.append(figure)
        if unmarked:
            return unmarked[0]
    return None


def _list_pictures(drawer: Drawer, finding: Finding) -> Iterator[Callable[[], Figure]]:
    """Yields the pictures that can show a finding, the best first. The logs may lack the subject of some."""
    topic, number, producer_id = finding.topic, finding.partition, finding.producer_id
    has_partition = topic not in (None, TXN_TOPIC) and number is not None
    is_about_sequences = finding.code in (duplicate_batch.CODE, sequence_gap.CODE)
    if finding.group_id is not None:
        yield partial(drawer.draw_group, finding.group_id)
    if finding.code == lso_pinned.CODE and topic is not None and number is not None:
        yield partial(drawer.draw_partition, topic, number)
    if finding.transactional_id is not None and not is_about_sequences:
        yield partial(drawer.draw_transactional_id, finding.transactional_id)
    if producer_id is not None and has_partition and finding.code != hanging_transaction.CODE:
        yield partial(drawer.draw_producer, producer_id)
    if (mark := mark_records(finding)) and mark.topic is not None and mark.partition is not None:
        yield partial(drawer._replace(focus=mark).draw_partition, mark.topic, mark.partition)
        yield partial(partition.draw_place, mark)
    elif topic is not None and number is not None and has_partition:
        yield partial(drawer.draw_partition, topic, number)
    elif topic == TXN_TOPIC and number is not None and finding.first_offset is not None:
        yield partial(partition.draw_place, mark_finding(finding))
