"""The findings of `streams_state` about the stores of `--state-dir`.

Deleting a task's folder removes all its stores. So that is advised only if each can be rebuilt from its changelog.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from operator import attrgetter

from pipeline.applications.streams.changelogs import ChangelogRow
from pipeline.applications.streams.state_stores import StoreRow
from pipeline.model.advice import Advice, Case, Role, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, sanitise
from pipeline.replay.known_defects import get_defect
from schemas.streams import ChangelogStatus, Deletion, StoreStatus

UPGRADE = Step.for_release(
    lambda version: (
        "One known cause of aborted writes in a store is a defect of Kafka Streams, "
        f"{get_defect(20685).cite(at_least=version)}."
    ),
    Role.NOTE,
)
KEEP_DIRECTORIES = Advice(
    "Do not delete any state directory of this application, because it may hold the only copy of some entries.",
    Step(
        "Back up the state directories before an instance starts or a task moves. Kafka Streams may wipe them at "
        "those moments.",
        saves_records=True,
    ),
)
REPROCESSING_COST = (
    "Do not just rewind the application. It would add its input to the existing entries a second time, and send "
    "its output again."
)
RESTORE_LOST_ENTRIES = Advice(
    Step("Check whether the application still needs the entries that the changelog lacks."),
    Case("They were meant to expire, or the topic is no changelog: stop here."),
    Case(
        "The application was reset on purpose: stop here. Move the state directories from before the reset to a "
        "safe place, so that no instance starts on them."
    ),
    Step(
        "If the store of the task's last owner still has the entries, let the application put them into the store "
        "again, which also writes them to the changelog. Do not overwrite a key that was written or deleted since. If "
        "its count or other aggregate started again, combine the old value with the new one."
    ),
    Step(
        "If no store has them and the input is still complete, compute the lost keys outside the application, and "
        f"put them into the store in the same way. {REPROCESSING_COST}"
    ),
)
DELETE_TASK = (
    "Delete the task's folder {folder}, if its instance has not run since the folder was read or copied. The "
    "comparison shows that the changelogs in this copy can rebuild all stores of the task."
)
_OTHER_DIRECTORY = "a state directory that was changed after the application had stopped"
_get_task = attrgetter("instance", "folder", "task")


def format_path(row: StoreRow) -> str:
    """Names a store by its instance, application, task and name."""
    return "/".join(filter(None, (*_get_task(row), row.store)))


def describe_stores(
    stores: Sequence[StoreRow], changelogs: Sequence[ChangelogRow]
) -> Iterator[Finding]:
    """Yields the findings of all stores. Those with the same id, as of a store and its standby, become one."""
    tasks = group_rows(stores, _get_task)
    logs = {(row.copy, row.topic, row.partition): row for row in changelogs}
    store_findings = [
        (row, finding)
        for row in stores
        if row.topic is not None and row.partition is not None
        if (log := logs.get((row.copy, row.topic, row.partition)))
        for finding in _describe_store(
            row,
            Place(row.topic, row.partition, row.stored_offset, "last offset in the store"),
            log,
            can_delete=all(other.can_rebuild for other in tasks[_get_task(row)]),
        )
    ]
    get_id = attrgetter("label", "topic", "partition", "first_offset")
    for (_, finding), *others in group_rows(store_findings, lambda pair: get_id(pair[1])).values():
        paths = ", ".join(format_path(row) for row, _ in others)
        also = f" The same kind of fault is in {paths}." if others else ""
        yield replace(finding, explanation=finding.explanation + also)


def _describe_store(
    row: StoreRow, place: Place, log: ChangelogRow, *, can_delete: bool
) -> Iterator[Finding]:
    path = format_path(row)
    changelog = f"{row.topic}-{row.partition}"
    abort = place._replace(offset=row.abort_offset, what="first aborted batch")
    start_finding = partial(
        Finding,
        copy=row.copy,
        group_id=row.group_id,
        topic=row.topic,
        partition=row.partition,
        first_offset=row.stored_offset,
        first_timestamp_ms=row.abort_ms or row.written_ms,
        last_timestamp_ms=row.abort_ms or row.written_ms,
        refuted_by=_OTHER_DIRECTORY,
        places=[place, abort],
        instance_names=tuple(sanitise(name) for name in (row.instance, row.process_id) if name),
    )
    wrong_count, differences = _describe_differences(row)
    if row.status == StoreStatus.BEYOND_END:
        yield start_finding(
            label="offset_beyond_end",
            title=f"The store {path} is ahead of the end of its changelog",
            explanation=f"The store has applied offset {row.stored_offset} of {changelog}, but that partition ends "
            f"before offset {log.log_end_offset}. The store was written before the logs were copied, so the "
            "changelog lacks records that the store has applied. The changelog may have been truncated or created "
            "again, or the store may come from another cluster. At its next start, Kafka Streams may wipe the "
            f"store, or keep it without noticing the difference.{differences}",
            advice=Advice(KEEP_DIRECTORIES, RESTORE_LOST_ENTRIES),
            refuted_by="an instance that was moved to another cluster together with its state directory",
            record_count=wrong_count,
        )
    elif row.status == StoreStatus.DIFFERS:
        may_have_expired = (
            log.deletion == Deletion.TIME_TO_LIVE
            and log.log_start_offset > 0
            and wrong_count == row.extra_key_count
        )
        yield start_finding(
            label="store_differs",
            assumes=Assumption.OLD_ENTRIES_ARE_NEEDED.unless(not may_have_expired),
            title=f"The store {path} differs from its changelog in {format_count(wrong_count or 0, 'key')}",
            explanation=f"The store does not match the committed records of {changelog}.{differences} So the "
            "application's results depend on whether it uses this store or restores a new one.",
            advice=_advise_on_differences(row, log),
            record_count=wrong_count,
        )
    elif row.status == StoreStatus.ABORTED_WRITES:
        keys = format_count(row.aborted_key_count or 0, "key")
        yield start_finding(
            label="aborted_writes",
            title=f"The store {path} holds aborted writes of {keys}",
            explanation=f"For {keys}, the store holds the value that an aborted transaction wrote to {changelog}, "
            "and no later record corrects it. The store also has a valid offset, so Kafka Streams will not wipe "
            "it. An instance that starts on this directory applies the same input to these keys a second "
            f"time.{differences}",
            advice=_advise_after_crash(row, can_delete),
            record_count=row.aborted_key_count,
        )
    if row.abort_offset is not None and row.status != StoreStatus.ABORTED_WRITES:
        # A copy from before the instance's last start looks the same, unless it holds writes of that transaction.
        has_aborted_writes = row.aborted_key_count or row.overwritten_aborted_key_count
        yield start_finding(
            label="checkpoint_outlived_crash",
            assumes=Assumption.STORE_COPY_IS_CURRENT.unless(bool(has_aborted_writes)),
            title=f"The store {path} kept its checkpoint although its process had a transaction aborted",
            explanation=f"After it wrote this checkpoint, the same process wrote to {changelog} from offset "
            f"{row.abort_offset} in a transaction that was aborted. Such a store should be wiped, but Kafka "
            "Streams trusts a store that has a checkpoint. The defect KAFKA-20685 is a known way for the "
            f"checkpoint to survive. {_describe_harm(row)}",
            advice=Advice("This store needs no repair.", UPGRADE)
            if row.status == StoreStatus.OUTLIVED_CRASH and row.key_count is not None
            else _advise_after_crash(row, can_delete),
            record_count=row.aborted_key_count,
        )


def _describe_differences(row: StoreRow) -> tuple[int | None, str]:
    """Returns the number of keys that differ for another reason than an abort, and sentences about them."""
    if row.key_count is None:
        return None, ""
    parts = (
        (row.extra_key_count, " It holds {} that the changelog lacks."),
        (row.missing_key_count, " It lacks {} that the changelog has."),
        (row.different_key_count, " It has another value than the changelog for {}."),
    )
    text = "".join(words.format(format_count(count, "key")) for count, words in parts if count)
    return sum(count or 0 for count, _ in parts), text


def _describe_harm(row: StoreRow) -> str:
    if row.key_count is None:
        return "Its contents were not compared, so it is not known whether it holds aborted writes."
    if row.aborted_key_count:
        return f"It holds aborted writes of {format_count(row.aborted_key_count, 'key')}."
    if count := row.overwritten_aborted_key_count:
        return (
            f"It holds aborted writes of {format_count(count, 'key')}, but a restore will overwrite them with "
            "later committed records."
        )
    return "This time, no aborted write has reached its files."


def _advise_after_crash(row: StoreRow, can_delete: bool) -> Advice:
    folder = "/".join(_get_task(row))
    warning = "Do not start an instance on this store as it is."
    if can_delete:
        return Advice(
            warning,
            # The condition in this step is the check.
            Step(
                DELETE_TASK.format(folder=folder),
                is_irreversible=True,
                settles=(Assumption.STORE_COPY_IS_CURRENT,),
            ),
            Step("Start the instance. Kafka Streams restores the task."),
            UPGRADE,
        )
    return Advice(
        f"{warning} Do not delete the task's folder {folder} either, because the audit has no proof that the "
        "changelogs can rebuild all its stores.",
        Step(
            "For a key-value store, run the audit again with deep: true. It shows whether a restore is needed and safe."
        )
        if row.key_count is None
        else "",
        Step(
            "If you are sure that every store of the task has a complete changelog, move the folder to a safe place "
            "while its instance is stopped. Kafka Streams then restores the task. A store without a changelog would "
            "start empty."
        ),
        UPGRADE,
    )


def _advise_on_differences(row: StoreRow, log: ChangelogRow) -> Advice:
    """Unless the changelog has lost records, a further key may be a deleted one whose tombstone the store missed."""
    if row.extra_key_count and log.status in (ChangelogStatus.TRIMMED, ChangelogStatus.RECREATED):
        return Advice(KEEP_DIRECTORIES, RESTORE_LOST_ENTRIES)
    return Advice(
        KEEP_DIRECTORIES
        if row.extra_key_count
        else Step("Back up the state directory.", saves_records=True),
        Step("Use the input to check whether the store or the changelog is right."),
        Step("Check the results that the application has published from this store."),
    )
