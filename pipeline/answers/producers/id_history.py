"""What happened to a transactional id between its transactions: new producers, new producer ids, and expiry."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from pipeline.answers.answer import Cause, Explanation, Fact, Part, decide, weigh
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.producers.transactions import format_at, is_flink
from pipeline.answers.texts.mentions import Writer
from pipeline.model.text import format_count
from pipeline.replay.coordinator.transaction_state import MAX_EPOCH
from pipeline.report.words import MAX_NAMED, Row, join_some
from schemas import silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC, ControlType

_COMPARED_RESTARTS = 3
"""The topics of a transactional id are compared at this many of its most recent restarts."""


class _Change(NamedTuple):
    """The coordinator's last record with a producer id, and its next record for the same transactional id."""

    last: Row | None
    following: Row | None

    @property
    def is_expiry(self) -> bool:
        return self.following is not None and self.following["state"] is None

    @property
    def is_at_last_epoch(self) -> bool:
        return self.last is not None and self.last["producer_epoch"] >= MAX_EPOCH - 1


_CHANGE_CAUSES: tuple[Cause[_Change], ...] = (
    Cause(
        "epoch_exhausted",
        "The epochs of producer id {producer_id} ran out, so the coordinator gave the transactional id a new "
        "producer id. That is normal. Nothing expired, and committed records do not have to be written again.",
        condition=lambda change: decide(proven=change.is_at_last_epoch, refuted=change.is_expiry),
    ),
    Cause(
        "id_expired",
        "The transactional id was unused for longer than transactional.id.expiration.ms, so the coordinator "
        "removed it.",
        condition=lambda change: decide(proven=change.is_expiry),
    ),
)


def _list_owners(copy: CopyTables, writer: Writer) -> list[Row]:
    only = select_writer(writer._replace(producer_epoch=None))
    return sorted(copy.read(silver.OWNER, None, **only), key=lambda row: -row["producer_id"])


def _explain_change(copy: CopyTables, owner: Row) -> tuple[Fact, Explanation]:
    name = owner["transactional_id"]
    producer_id = owner["producer_id"]
    steps = copy.read_last(
        silver.COORDINATOR_STEP, ["offset"], 1, transactional_id=[name], producer_id=[producer_id]
    )
    last = steps[0] if steps else None
    following = last and copy.read_next(
        silver.COORDINATOR_STEP, "offset", last["offset"], transactional_id=[name]
    )
    if last and last["offset"] < copy.get_kept_offset((TXN_TOPIC, owner["coordinator_partition"])):
        following = None  # The true next record may have expired.
    change = _Change(last, following)
    if following is None:
        fact = Fact("Id", f"{name} no longer has producer id {producer_id}.", "id_changed")
    elif change.is_expiry:
        text = f"The coordinator removed {name} with producer id {producer_id}{format_at(following['append_ms'])}."
        fact = Fact("Expired", text, "id_removed")
    else:
        text = (
            f"The producer id of {name} changed from {producer_id} to "
            f"{following['producer_id']}{format_at(following['append_ms'])}."
        )
        fact = Fact("Id", text, "id_changed")
    effect = f"{name} lost producer id {producer_id}"
    return fact, weigh(effect, _CHANGE_CAUSES, change, producer_id=producer_id)


def _list_changes(copy: CopyTables, owners: list[Row]) -> list[tuple[Fact, Explanation]]:
    former = [row for row in owners if not row["is_current"]]
    return [_explain_change(copy, row) for row in former[:MAX_NAMED]]


def _describe_topic_changes(copy: CopyTables, restarts: Sequence[Row]) -> Iterator[Fact]:
    """Says so if an id went on in other topics after each of several restarts, which are given newest first.

    Two applications that share an id leave this trace, even if no fence has aborted a transaction.
    """
    producer_id = restarts[0]["producer_id"]
    epochs = sorted(row["producer_epoch"] for row in restarts if row["producer_id"] == producer_id)
    topics_by_restart = defaultdict[int, set[str]](set)
    for epoch, topic in copy.count_values(
        silver.PARTITION_TXN, "min_epoch", "topic", producer_id=[producer_id]
    ):
        if epoch is not None and topic != OFFSETS_TOPIC:
            topics_by_restart[bisect_right(epochs, epoch)].add(topic)
    turns = [topics for _, topics in sorted(topics_by_restart.items())][-_COMPARED_RESTARTS:]
    if len(turns) == _COMPARED_RESTARTS and all(a.isdisjoint(b) for a, b in pairwise(turns)):
        order = "; then ".join(join_some(sorted(topics)) for topics in turns)
        yield Fact(
            "Topics",
            f"In the records that were read, restarts of this id changed its topics: {order}. If these "
            "belong to different applications or environments, give each its own transactional.id.",
        )


def describe_id_history(copy: CopyTables, writer: Writer) -> Iterator[Part]:
    """Names the former producer ids of a writer. For a whole id it adds its restarts, topics and groups."""
    owners = _list_owners(copy, writer)
    for change in _list_changes(copy, owners):
        yield from change
    if writer.producer_epoch is not None or writer.transactional_id is None:
        return
    only = {"transactional_id": [writer.transactional_id], "cause": ["init_again"]}
    if count := copy.count_values(silver.COORDINATOR_STEP, "cause", **only).total():
        restarts = copy.read_last(silver.COORDINATOR_STEP, ["offset"], _COMPARED_RESTARTS, **only)
        last = restarts[0]
        text = (
            f"A producer initialised this id again {format_count(count, 'time')}, most "
            f"recently{format_at(last['append_ms']) or ' at an unknown time'}. Each time, any older producer with "
            "this id was fenced."
        )
        yield Fact("Restarts", text)
        yield from _describe_topic_changes(copy, restarts)
    producer_ids = {row["producer_id"] for row in owners}
    if groups := copy.count_values(silver.COMMITTED_OFFSET, "group_id", producer_id=producer_ids):
        yield Fact(
            "Groups", f"Its transactions commit offsets for group {join_some(sorted(groups))}."
        )


def select_writer(writer: Writer) -> dict[str, list[Any]]:
    """Returns the filter for the coordinator's rows of a writer."""
    return {column: [value] for column, value in writer._asdict().items() if value is not None}


class EpochEnd(NamedTuple):
    """A timeout or a request for a new epoch has ended an epoch. `aborted` is the transaction that was open then."""

    aborted: Row | None


def list_epoch_ends(copy: CopyTables, writer: Writer) -> list[EpochEnd]:
    """Returns each time that the coordinator took an epoch from a writer."""
    aborts = list(
        copy.read(silver.TRANSACTION, None, cause=["timeout", "fence"], **select_writer(writer))
    )
    ends = list(map(EpochEnd, aborts))
    # A producer that starts after a timeout fences nobody: the timeout has done that already.
    ended = {(row["producer_id"], row["prepare_epoch"]) for row in aborts}
    of_id = select_writer(writer._replace(producer_epoch=None))
    for row in copy.read(silver.COORDINATOR_STEP, None, cause=["init_again"], **of_id):
        epoch = row["previous_producer_epoch"]
        if (row["producer_id"], epoch) not in ended and writer.producer_epoch in (None, epoch):
            ends.append(EpochEnd(aborted=None))
    return ends


def trace_writer(copy: CopyTables, writer: Writer) -> tuple[set[str], bool]:
    """Returns the names of the causes that ended an epoch or a producer id of a writer.

    The second value says whether that rules out other causes. It does for one epoch, and for a complete history.
    It never does if rows of the coordinator have expired.
    """
    owners = _list_owners(copy, writer)
    shown = {
        cause.name
        for _, explanation in _list_changes(copy, owners)
        if explanation.is_proven
        for cause in explanation.causes
    }
    for end in list_epoch_ends(copy, writer):
        is_timeout = end.aborted is not None and end.aborted["cause"] == "timeout"
        # The coordinator does not record who asked for a new epoch.
        shown.update(["timeout"] if is_timeout else ["newer_producer", "own_bump"])
    # Only a framework like Flink repeats an earlier commit. Without its epoch, that cannot be ruled out.
    may_repeat = any(is_flink(copy, row) for row in owners)
    logs = [(TXN_TOPIC, row["coordinator_partition"]) for row in owners]
    if writer.producer_epoch is None:
        return shown, not may_repeat and all(map(copy.has_all_rows, logs))
    last = copy.read_last(silver.TRANSACTION, ["first_step_offset"], 1, **select_writer(writer))
    if may_repeat and last and last[0]["outcome"] == ControlType.COMMIT:
        shown.add("already_committed")
    return shown, not any(map(copy.get_kept_offset, logs))
