"""The findings of `streams_state` that need only the logs."""

from collections.abc import Iterator, Sequence
from functools import partial
from operator import attrgetter

from pipeline.applications.streams.changelog_settings import CLEANUP_POLICY, TIMESTAMP_TYPE
from pipeline.applications.streams.changelogs import ChangelogRow
from pipeline.applications.streams.state_stores import StoreRow
from pipeline.applications.streams.store_findings import (
    KEEP_DIRECTORIES,
    REPROCESSING_COST,
    RESTORE_LOST_ENTRIES,
    UPGRADE,
)
from pipeline.model.advice import Advice, Step, format_option, make_command
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, format_utc
from pipeline.wire.internal_topics.metadata_records import UNCLEAN_ELECTION
from schemas.gold import Effect
from schemas.streams import ChangelogStatus, Deletion, StoreKind, StoreStatus

_SAFE_VALUES = {CLEANUP_POLICY: "compact", UNCLEAN_ELECTION: "false", TIMESTAMP_TYPE: "CreateTime"}
_DANGERS = {
    CLEANUP_POLICY: "The topic's cleanup.policy includes delete, so retention will remove keys that are not "
    "written again.",
    UNCLEAN_ELECTION: "The topic allows unclean leader elections, which can remove committed records.",
    TIMESTAMP_TYPE: "The topic uses LogAppendTime, so a restored store gets other timestamps than the original "
    "store had.",
}
_KEEP_ALL_RECORDS = "retention.ms=-1,retention.bytes=-1"


def describe_changelogs(
    changelogs: Sequence[ChangelogRow], stores: Sequence[StoreRow]
) -> Iterator[Finding]:
    """Yields the findings about each partition, and one about the settings of each topic."""
    lacking_keys = {
        (store.copy, store.topic)
        for store in stores
        if store.status == StoreStatus.DIFFERS and store.extra_key_count
    }
    for rows in group_rows(changelogs, attrgetter("copy", "topic")).values():
        unsafe_settings = rows[0].unsafe_settings
        for row in rows:
            if row.status == ChangelogStatus.TRIMMED:
                unsafe_settings = [name for name in unsafe_settings if name != CLEANUP_POLICY]
                yield _describe_trimmed(row, lacks_keys=(row.copy, row.topic) in lacking_keys)
            if row.status == ChangelogStatus.RECREATED:
                yield _describe_recreated(row)
            if row.changed_key_count:
                yield _describe_changed(row)
        if unsafe_settings:
            yield _describe_settings(rows[0], unsafe_settings)


def _start_finding(row: ChangelogRow) -> partial[Finding]:
    return partial(
        Finding, copy=row.copy, group_id=row.group_id, topic=row.topic, partition=row.partition
    )


def _is_key_value_changelog(row: ChangelogRow) -> bool:
    return bool(row.is_confirmed) and row.store_kind == StoreKind.KEY_VALUE


def _assume_harmful_deletion(row: ChangelogRow, *, lacks_keys: bool) -> list[Assumption]:
    """`lacks_keys` says that a store holds keys which this topic has lost. A time to live intends even that."""
    has_lost_entries = lacks_keys and row.deletion != Deletion.TIME_TO_LIVE
    return [
        *Assumption.IS_CHANGELOG.unless(bool(row.is_confirmed)),
        *Assumption.STORE_HAS_NO_WINDOWS.unless(row.store_kind == StoreKind.KEY_VALUE),
        *Assumption.COPY_HAS_LOG_START.unless(row.deletion != Deletion.NOT_SHOWN),
        *Assumption.OLD_ENTRIES_ARE_NEEDED.unless(has_lost_entries),
    ]


def _change_settings(row: ChangelogRow, names: Sequence[str]) -> Step:
    """Compaction would destroy records of an ordinary topic, so it is advised only for a proven changelog."""
    values = ",".join(
        _KEEP_ALL_RECORDS
        if name == CLEANUP_POLICY and not _is_key_value_changelog(row)
        else f"{name}={_SAFE_VALUES[name]}"
        for name in names
    )
    return make_command(
        "kafka-configs.sh",
        "--alter --entity-type topics",
        format_option("--entity-name", row.topic),
        f"--add-config {values}",
    )


def _describe_trimmed(row: ChangelogRow, *, lacks_keys: bool) -> Finding:
    may_delete_more = CLEANUP_POLICY in row.unsafe_settings or row.cleanup_policy is None
    stop_deleting = Advice(
        Step(
            "If the topic belongs to a key-value store whose entries are not meant to expire, stop further deletion:"
        ),
        _change_settings(row, [CLEANUP_POLICY]),
    )
    return _start_finding(row)(
        label="changelog_trimmed",
        title=f"The changelog {row.topic}-{row.partition} has lost its oldest records, so it may not be able to "
        "rebuild its store",
        explanation=f"The changelog begins at offset {row.log_start_offset}, because retention or DeleteRecords "
        "removed the earlier records. A restored store lacks every key that was last written before that offset. "
        f"If an instance of {row.group_id} has restored this store since the deletion, its counts and other "
        "aggregates started again for those keys.",
        advice=Advice(
            KEEP_DIRECTORIES,
            stop_deleting if may_delete_more else "",
            RESTORE_LOST_ENTRIES,
        ),
        assumes=_assume_harmful_deletion(row, lacks_keys=lacks_keys),
        first_offset=0,
        last_offset=row.log_start_offset - 1,
        ranges=[AffectedRange.from_bounds(row, 0, row.log_start_offset - 1, Effect.LOST)],
        places=[Place(row.topic, row.partition, row.log_start_offset, "start of the changelog")],
    )


def _describe_recreated(row: ChangelogRow) -> Finding:
    return _start_finding(row)(
        label="changelog_recreated",
        title=f"The changelog {row.topic}-{row.partition} was deleted and created again, and the logs show no reset "
        "of its application",
        explanation=f"An earlier topic with this name was deleted at {format_utc(row.recreated_ms or 0)}. Group "
        f"{row.group_id} had consumed input before that, and the logs show no reset of its offsets. So the "
        "changelog lacks the entries that came from that input. If the store has been wiped since, it lacks them "
        "too.",
        advice=Advice(KEEP_DIRECTORIES, RESTORE_LOST_ENTRIES),
        assumes=[Assumption.OLD_ENTRIES_ARE_NEEDED],
        first_offset=0,
        first_timestamp_ms=row.recreated_ms,
        last_timestamp_ms=row.recreated_ms,
        places=[Place(row.topic, row.partition, 0, "start of the new topic")],
    )


def _describe_settings(row: ChangelogRow, names: Sequence[str]) -> Finding:
    assumes: Sequence[Assumption] = Assumption.IS_CHANGELOG.unless(bool(row.is_confirmed))
    if CLEANUP_POLICY in names:
        assumes = _assume_harmful_deletion(row, lacks_keys=False)
    dangers = " ".join(_DANGERS[name] for name in names)
    return _start_finding(row)(
        label="unsafe_changelog",
        title=f"The changelog {row.topic} has an unsafe {' and '.join(names)}",
        explanation=f"Application {row.group_id} restores a store from this topic. {dangers}",
        advice=Advice(
            dangers,
            Step(
                "If this is not intended, correct the setting in the application's configuration."
            ),
            Step("In that case, also change the existing topic:"),
            _change_settings(row, names),
        ),
        assumes=assumes,
        record_count=0,
    )


def _describe_changed(row: ChangelogRow) -> Finding:
    keys = format_count(row.changed_key_count or 0, "key")
    meaning = (
        "The last of these keys got the same value after the same number of records, so the processing seems to be "
        "repeatable. One possible cause is a store that kept aborted writes (KAFKA-20685). In that case the input "
        "was applied twice, and the store, the changelog and the output all have wrong values."
        if row.is_end_repeated
        else "The logs do not show why. Harmless causes are a record cache, another order of the input, and values "
        "that depend on the clock. A store that kept aborted writes (KAFKA-20685) is also possible."
    )
    # Each later value of such a key may be computed from the wrong one.
    later_records = AffectedRange.from_bounds(
        row, row.abort_offset or 0, row.log_end_offset - 1, Effect.UNEXPECTED
    )
    return _start_finding(row)(
        label="changed_after_abort",
        severity=MAJOR if row.is_end_repeated else INFO,
        title=f"{keys} of {row.topic}-{row.partition} got different values when an aborted transaction was repeated",
        explanation=f"The transaction from offset {row.abort_offset} was aborted. The same process then wrote "
        f"{row.rewritten_key_count or 0:,} of its keys again, and for {keys} the first committed value differs from "
        f"the first aborted one. {meaning}",
        advice=Advice(
            Step("Check some of the application's results against its input."),
            Step(
                "If they are wrong, correct them or compute them again from the input. Deleting the state "
                "directory does not help, because the changelog holds the same values."
            ),
            REPROCESSING_COST,
            UPGRADE,
        ),
        assumes=[Assumption.RESULTS_ARE_REPEATABLE],
        first_offset=row.abort_offset,
        first_timestamp_ms=row.abort_ms,
        last_timestamp_ms=row.abort_ms,
        record_count=row.changed_key_count,
        ranges=[later_records] if row.is_end_repeated else [],
        places=[Place(row.topic, row.partition, row.abort_offset, "first aborted batch")],
    )
