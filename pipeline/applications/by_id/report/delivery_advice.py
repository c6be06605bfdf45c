"""What to do about a finding of the detector `delivery`. The first step checks the declaration, or a proven cause."""

from collections.abc import Collection, Sequence
from functools import partial

from pipeline.applications.by_id.causes.aborted_losses import AbortedLoss
from pipeline.applications.by_id.causes.batch_causes import BatchesAtRanges
from pipeline.applications.by_id.causes.missing_records import ASSUMPTIONS
from pipeline.applications.by_id.report.aborted_advice import repair_aborted
from pipeline.model.advice import Advice, Role, Step
from pipeline.model.manual import cite_page
from pipeline.replay.known_defects import Component, get_defect, read_defects
from pipeline.replay.version_bounds import Version
from pipeline.settings.applications import DeclaredApplication
from schemas.delivery import MissingCause

MAY_BE_ERASED = (
    "The rows may have been erased on purpose, for example at the request of a person. Ask the owner of the table "
    "before you write any of them again."
)
DECLARE_UPSERTS = (
    "A MERGE updates rows of this table, but the declaration asks for rows of every record. If the table keeps only "
    "the newest record of each key, declare `upserts: true` with `by` or its column `key`, and skip the other steps."
)
APPLY_ERASURES = (
    "If the data of some people has been erased from the table since, leave out their records."
)
KEEP_DELETED = "Do not write these records again, because that would bring deleted rows back."
_SKIP_DELETED = "If the pipeline applies deletes, leave out each key that has been deleted since."
DO_NOT_REPAIR_YET = "The output may be right, so do not write or delete anything yet."
DO_NOT_TRUNCATE = (
    "Do not truncate the table now, because that would also remove the newer rows. Compare its keys with the source "
    "database. Only the rows that the source no longer has must go."
)
_CHECK_VERSION_GUARD = (
    "If the pipeline ignores lower versions, check that each newer change has a higher one. Debezium's log positions "
    "do not ensure that: a change after a snapshot can have a lower one. Apply its changes in the order of "
    "their offsets."
)
_MAY_BE_RIGHT = (
    MissingCause.MAYBE_OTHER_SPELLING,
    MissingCause.MAYBE_TOMBSTONE,
    MissingCause.MAYBE_NEWER_ROW,
    MissingCause.MAYBE_RESENT,
    MissingCause.MAYBE_SUPERSEDED,
    MissingCause.MAYBE_DEAD_LETTER,
)
_READ_ADDED_PARTITIONS = (
    "Check the consumer's auto.offset.reset. With latest, which is the default, it skips the records that reach a new "
    "partition before the group does. With earliest, it reads them."
)
_FILE_SINK = (
    "If the table is a folder with _spark_metadata, Spark reads only the files that are listed there, and ignores "
    "appended ones. Write the rows to another folder, and declare and read both."
)
_LOST_COMMIT = Step.for_release(
    lambda version: (
        "If the group's coordinator moved at that time, a broker may have lost a commit that it had confirmed, which "
        f"is {get_defect(20634).cite(at_least=version)}."
    ),
    Role.NOTE,
)
FIND_REWIND_CAUSE = (
    "Find out why the job's offset went back. The command `show` with the path of its checkpoint lists the possible "
    "causes. If more duplicates are still to come, it also names their offsets."
)
REMOVE_INPUT_REPEATS = (
    "Its input has repeats. If their writer may send them, make this application remove them, and declare "
    "`deduplicates: true`. If its own readers tolerate them, declare `delivery: at_least_once` for it."
)
_FORMER_TOPIC = (
    "The present topic has other records at these offsets, so do not read them from Kafka. If you need the records, "
    "get them from the system that produced them. The audit cannot see that repair, so then accept the finding."
)


def advise(
    entry: DeclaredApplication,
    label: str,
    *,
    causes: Collection[MissingCause] = (),
    has_new_checkpoint: bool = False,
    has_merged_updates: bool = False,
    has_history: bool = False,
    is_former_topic: bool = False,
    has_truncate: bool = False,
    has_added_partition: bool = False,
    has_repeated_input: bool = False,
    aborted: AbortedLoss | None = None,
    batches: BatchesAtRanges | None = None,
) -> Advice:
    """`has_new_checkpoint` says that a checkpoint began at one of the finding's ranges.

    `has_history` says that all outputs are Delta tables, and `has_truncate` that a TRUNCATE event is among the records.
    """
    erasure_warning = _warn_of_erasure(entry, label, causes, has_history=has_history)
    warnings = Advice(DO_NOT_TRUNCATE if has_truncate else "", erasure_warning)
    if is_former_topic:
        return Advice(erasure_warning, _FORMER_TOPIC)
    if MissingCause.KEY_DELETED in causes:
        return _advise_on_deleted_keys()
    if cause := next((cause for cause in _MAY_BE_RIGHT if cause in causes), None):
        return _advise_on_unproven_loss(cause, warnings)
    if label == "repeated" and entry.delivery == "at_least_once":
        return Advice(
            "The declaration allows this. Readers of the output must tolerate duplicates."
        )
    notes = _list_notes(entry, label, has_history=has_history)
    if aborted and aborted.explains_all:
        # A defect of the client can be the reason why the aborted records were not processed again.
        return Advice(
            *map(Step, [*aborted.list_steps(entry), _describe_write(entry, causes)]), *notes
        )

    steps = list(_list_steps(entry, label, causes, has_new_checkpoint=has_new_checkpoint))
    if aborted:
        steps[-1:-1] = aborted.list_steps(entry)
    if batches and batches.rewind and not entry.upserts:
        steps = _repair_rewind(steps, explains_all=batches.has_only_rewinds)
    if has_repeated_input:
        steps.insert(0, REMOVE_INPUT_REPEATS)
    if has_added_partition and entry.group:
        steps.insert(1, _READ_ADDED_PARTITIONS)
    if _lacks_rows(entry, label) and has_merged_updates and not entry.upserts:
        steps.insert(0, DECLARE_UPSERTS)
    return Advice(warnings, *map(_make_step, steps), *notes)


def _make_step(text: str | Step) -> Step:
    return Step(text) if isinstance(text, str) else text


def _lacks_rows(entry: DeclaredApplication, label: str) -> bool:
    return bool(entry.tables) and label in ("lost", "removed")


def _warn_of_erasure(
    entry: DeclaredApplication, label: str, causes: Collection[MissingCause], *, has_history: bool
) -> str:
    """Only the history of a table can show that it never had the missing rows."""
    never_arrived = {MissingCause.NEVER_ARRIVED, MissingCause.TOPIC_RECREATED}
    is_ruled_out = label == "lost" and has_history and never_arrived.issuperset(causes)
    return MAY_BE_ERASED if _lacks_rows(entry, label) and not is_ruled_out else ""


def _list_steps(
    entry: DeclaredApplication,
    label: str,
    causes: Collection[MissingCause],
    *,
    has_new_checkpoint: bool,
) -> Sequence[str | Step]:
    checkpoint_step = (
        "Find out why the job's checkpoint was replaced, and keep the present one."
        if has_new_checkpoint
        else "Check whether the job has lost its checkpoint."
    )
    steps: dict[str, Sequence[str | Step]] = {
        "lost": _repair_loss(entry, checkpoint_step, causes),
        "removed": _repair_removal(entry, causes),
        "repeated": _repair_repeats(entry, checkpoint_step),
        "aborted": repair_aborted(entry),
        "unexpected": _explain_unexpected(),
        "stalled": _end_stall(),
    }
    return steps[label]


def _list_notes(entry: DeclaredApplication, label: str, *, has_history: bool) -> list[str | Step]:
    """Returns what follows the steps, for a Spark job or for a consumer group."""
    if entry.checkpoint:
        return [_FILE_SINK] if _lacks_rows(entry, label) and not has_history else []
    defects = Step.for_release(partial(_name_client_defects, entry, label), Role.NOTE)
    return [defects, _LOST_COMMIT if label == "repeated" else ""]


def _advise_on_unproven_loss(cause: MissingCause, warnings: Advice) -> Advice:
    return Advice(
        DO_NOT_REPAIR_YET,
        warnings,
        Step(ASSUMPTIONS[cause].value.how_to_settle),
        Step(
            f"Only if that confirms the loss, repair it as {cite_page('guides/repair.md')} shows."
        ),
    )


def _advise_on_deleted_keys() -> Advice:
    return Advice(
        KEEP_DELETED,
        Step(
            "If the table keeps one row for each key, declare `upserts: true` with `by`, and leave out `deduplicates` "
            "and `tombstones`. Add `version`, so that updates are checked too."
        ),
        Step(
            "Otherwise ask the owner of the table whether it should have these rows, and then accept the finding."
        ),
    )


def advise_on_older_rows() -> Advice:
    return Advice(
        MAY_BE_ERASED,
        Step(
            "Look in DESCRIBE HISTORY who has changed the table, and whether the rows were meant to go."
        ),
        Step(
            "Only if the removal was a mistake, copy the missing rows from the version before it. Kafka no longer has "
            "them, so do that before the next VACUUM. Do not restore the whole table, because that removes newer rows. "
            + _SKIP_DELETED
        ),
        Step("Accept the finding. The audit cannot see this repair."),
    )


def _name_client_defects(entry: DeclaredApplication, label: str, version: Version | None) -> str:
    """Neither a producer nor Kafka Streams writes the rows of a table."""
    unrelated = {Component.BROKER}
    if entry.tables:
        unrelated |= {Component.JAVA_PRODUCER, Component.STREAMS}
    causes = [
        f"{defect.component}, {defect.cite(at_least=version)}"
        for defect in read_defects().values()
        if defect.component not in unrelated and f"delivery/{label}" in defect.classes
    ]
    if not causes:
        return ""
    opening = "The logs do not show the release of the client. These defects have the same effect:"
    return f"{opening} {'; '.join(causes)}."


def _repair_loss(
    entry: DeclaredApplication, checkpoint_step: str, causes: Collection[MissingCause]
) -> list[str]:
    write = _describe_write(entry, causes)
    if {MissingCause.TOPIC_RECREATED, MissingCause.OFFSET_SHARED}.intersection(causes):
        return [
            "Compare some of the records with the table's rows by their content. If the table has them, accept the "
            "finding, and skip the other steps.",
            f"{write} Keep the rows of the former topic.",
            "When you create a topic again, give its job a new checkpoint with startingOffsets=earliest, and change "
            "a txnAppId that you have set.",
        ]
    can_upsert = entry.tables and not entry.upserts
    design = " If it keeps one row for each key, set `upserts`." if can_upsert else ""
    return [
        "If the output can come later, raise `max_delay`. If the pipeline has dead letters, name their "
        f"topic in `dead_letters`{', or add their table to `outputs`' if entry.tables else ''}. If it drops "
        f"records on purpose, declare that with `where` or `deduplicates`.{design} In these cases, "
        "skip the other steps.",
        *_list_loss_checks(entry),
        f"{checkpoint_step} Also check whether failOnDataLoss is false, and whether foreachBatch "
        "skips writes, as it does if a new checkpoint keeps the old txnAppId."
        if entry.checkpoint
        else "Check whether the application commits an offset before its output is stored, whether an error handler "
        "skips records (in Connect, errors.tolerance=all), and whether someone has moved the group's offsets.",
        write,
    ]


def _list_loss_checks(entry: DeclaredApplication) -> list[str]:
    """Returns the checks that only some declarations need."""
    checks = []
    if entry.upserts:
        checks.append(
            "Look up some of the keys in the table. Check that the pipeline applies each newer change, and deletes the "
            f"row for a tombstone or a delete event. {_CHECK_VERSION_GUARD}"
            + ("" if entry.version else " If it rightly ignores older versions, declare `version`.")
        )
    if entry.starts == "earliest":
        checks.append(
            "If the pipeline did not begin at the start of its input, remove `starts`, and audit again."
        )
    if entry.group and entry.tables:
        checks.append(
            "If the pipeline has stopped, start it and audit again first. Some sinks commit their offsets before "
            "their rows, and add those rows after a restart."
        )
    if len(entry.tables) > 1:
        checks.append(
            "Check the conditions that choose the table. If a condition is null for a record, its negation is null too."
        )
    return checks


def _describe_write(entry: DeclaredApplication, causes: Collection[MissingCause]) -> str:
    """Returns the step that brings lost records into the output."""
    identity = "topic, partition and offset" if entry.has_offset_columns else "ids"
    write = (
        "If Kafka still has the lost records, write their results directly to the output, with their original "
        f"{identity} (see {cite_page('guides/repair.md')}). Do not send them to the input again, because they would "
        "count as new records. Moving the pipeline back would repeat all later records. If Kafka no longer has them, "
        "get them from the system that produced them, unless it has sent them again, and accept the finding."
    )
    if entry.upserts:
        write += f" {_describe_merge(entry)}"
    elif entry.tables and entry.by:
        write += f" {_SKIP_DELETED}"
    if entry.dead_letters:
        write += " Leave out the records that are among the dead letters."
    have_left_input = causes and set(causes) <= {
        MissingCause.LEFT_INPUT,
        MissingCause.MAYBE_COMPACTED,
    }
    if MissingCause.PASSED_UNSEEN in causes or have_left_input:
        write = (
            "Kafka no longer has the records. Get them from the system that produced them, and then accept the "
            "finding. Keep the topic's retention longer than the pipeline's longest pause."
        )
    if entry.tables:
        write += f" {APPLY_ERASURES}"
    return write


def _describe_merge(entry: DeclaredApplication) -> str:
    guard = "a newer row"
    if entry.version:
        guard = (
            "the row of a newer change, which with Debezium is the one that was first sent later"
        )
    elif entry.has_offset_columns:
        guard = "a row that has a higher offset, unless it is from before a delete"
    return (
        f"Merge them by key, and never replace {guard}. For a tombstone or a delete event, delete the row. Leave out "
        "each key for which the topic has a newer record by now, including a delete."
    )


def _repair_removal(entry: DeclaredApplication, causes: Collection[MissingCause]) -> list[str]:
    if all(cause.can_be_allowed for cause in causes):
        check = "If rows of this table may be deleted, add `deletes: allowed` to its entry, and skip the other step."
    else:
        check = (
            "Look in DESCRIBE HISTORY who has changed the table. If the pipeline overwrites it, make it append. If the "
            "rows were meant to go, accept the finding, and skip the other step."
        )
    return [
        check,
        "Only if the removal was a mistake, append the rows from an older version of the table or from Kafka (see "
        f"{cite_page('guides/repair.md')}). Do not restore the whole table, because that removes all newer rows."
        + (f" {_SKIP_DELETED}" if entry.by or entry.upserts else ""),
    ]


def _repair_repeats(entry: DeclaredApplication, checkpoint_step: str) -> list[str | Step]:
    if entry.upserts:
        return [
            "If the table keeps several versions of a key on purpose, declare a `query` that selects the current "
            "ones, and skip the other steps.",
            "Check that the pipeline reduces each batch to one record for each key. A MERGE inserts all records "
            "of a new key.",
            Step("Of the rows of each of these keys, keep the newest one.", is_irreversible=True),
        ]
    return [
        "If duplicates are acceptable, set `delivery: at_least_once`. If one input gives several outputs on purpose, "
        "raise `outputs_per_input`. In both cases, skip the other steps.",
        f"{checkpoint_step} Spark runs a batch again after a failure, so a write in "
        "foreachBatch must be idempotent. Spark's Kafka sink is not."
        if entry.checkpoint
        else "Check that the application commits the offset of its last record plus one, and that it stores its output "
        "and its offsets in one transaction. Also check whether someone has moved the group's offsets back.",
        Step(
            "Compare the rows of each repeated record. If they are the same event, remove only the surplus ones.",
            is_irreversible=True,
        )
        if entry.tables
        else "Tell the readers of the output. The exact ranges of this finding are surplus copies.",
    ]


def _repair_rewind(steps: Sequence[str | Step], *, explains_all: bool) -> list[str | Step]:
    """Takes the steps of `_repair_repeats`, and adds the known cause, or puts it in the place of the guesses."""
    declaration, guesses, repair = steps
    return [declaration, FIND_REWIND_CAUSE, *([] if explains_all else [guesses]), repair]


def _explain_unexpected() -> list[str]:
    return [
        "If another application also writes this output, declare it too. If this one writes records without an input, "
        "leave out `outputs_per_input.max`, but the audit can then no longer detect its duplicates.",
        "If the declaration has `where`, check that it is the filter that the pipeline had for these records.",
        "Otherwise check whether the pipeline changes the id that `by` names, or has repeated input that retention has "
        "removed since.",
    ]


def _end_stall() -> list[str]:
    return [
        "If the pipeline runs only from time to time, set `max_pause`. If it no longer reads this topic, name its "
        "present topics in `inputs`.",
        "If it has no offset in a partition, check whether it assigns its partitions itself, and lacks that one.",
        "Otherwise check that it is running, and look in its log for a record that it cannot process. For a "
        "Connect sink, GET /connectors/NAME/status shows a failed task.",
    ]
