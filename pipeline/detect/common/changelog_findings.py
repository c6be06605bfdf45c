"""The findings of `streams_state` that need only the logs."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from operator import attrgetter

from pipeline.detect.common.store_findings import KEEP_DIRECTORIES, RESTORE_LOST_ENTRIES, UPGRADE
from pipeline.model.advice import END_OF_PARAGRAPH, Advice, Step, format_option, make_command
from pipeline.model.finding import CONSISTENT_WITH, INFO, MAJOR, PROVEN, Finding, Place
from pipeline.model.text import format_count, format_utc
from pipeline.silver.changelog_settings import CLEANUP_POLICY, TIMESTAMP_TYPE
from pipeline.silver.changelogs import ChangelogRow
from pipeline.silver.facts import group_rows
from pipeline.wire.internal_topics.metadata_records import UNCLEAN_ELECTION
from schemas.streams import ChangelogStatus, StoreKind

_SAFE_VALUES = {CLEANUP_POLICY: "compact", UNCLEAN_ELECTION: "false", TIMESTAMP_TYPE: "CreateTime"}
_DANGERS = {
    CLEANUP_POLICY: "Its cleanup.policy includes delete, so retention will remove keys that are not written again.",
    UNCLEAN_ELECTION: "It allows unclean leader elections, which can remove committed records.",
    TIMESTAMP_TYPE: "It has LogAppendTime, so a restored store gets other timestamps than the original had.",
}
_IS_INTENDED = "a store whose entries are meant to expire, or a topic that is no changelog"


def describe_changelogs(changelogs: Sequence[ChangelogRow]) -> Iterator[Finding]:
    """Yields the findings about each partition, and one about the settings of each topic."""
    for rows in group_rows(changelogs, attrgetter("copy", "topic")).values():
        unsafe_settings = rows[0].unsafe_settings
        for row in rows:
            if row.status == ChangelogStatus.TRIMMED:
                unsafe_settings = [name for name in unsafe_settings if name != CLEANUP_POLICY]
                yield _describe_trimmed(row)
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


def _decide_certainty(row: ChangelogRow) -> str:
    return CONSISTENT_WITH if row.store_kind == StoreKind.PROBABLY_KEY_VALUE else PROVEN


def _change_settings(topic: str, names: Sequence[str]) -> Step:
    values = ",".join(f"{name}={_SAFE_VALUES[name]}" for name in names)
    return make_command(
        "kafka-configs.sh",
        "--alter --entity-type topics",
        format_option("--entity-name", topic),
        f"--add-config {values}",
    )


def _describe_trimmed(row: ChangelogRow) -> Finding:
    stop_deleting = Advice(
        "If the store is not meant to expire its entries, stop further deletion: ",
        _change_settings(row.topic, [CLEANUP_POLICY]),
        " ",
    )
    return _start_finding(row)(
        label="changelog_trimmed",
        certainty=_decide_certainty(row),
        title=f"{row.topic}-{row.partition} has lost its start, so it cannot rebuild its store",
        explanation=f"The changelog begins at offset {row.log_start_offset}, because retention or DeleteRecords "
        "removed the earlier records. A restore gets no key that was last written before that offset. If an instance "
        f"of {row.group_id} has restored this store since, its counts and other aggregates began again for those keys.",
        advice=Advice(
            Step(f"{KEEP_DIRECTORIES} ", END_OF_PARAGRAPH),
            stop_deleting if CLEANUP_POLICY in row.unsafe_settings else "",
            RESTORE_LOST_ENTRIES,
        ),
        refuted_by=f"every key having been written again since, {_IS_INTENDED}",
        first_offset=0,
        last_offset=row.log_start_offset - 1,
        places=[Place(row.topic, row.partition, row.log_start_offset, "start of the changelog")],
    )


def _describe_recreated(row: ChangelogRow) -> Finding:
    return _start_finding(row)(
        label="changelog_recreated",
        title=f"{row.topic}-{row.partition} was deleted and created again, but its application was not reset",
        explanation=f"An earlier topic of this name was deleted at {format_utc(row.recreated_ms or 0)}. Group "
        f"{row.group_id} had consumed input before that, and the logs show no reset of its offsets. So the changelog "
        "lacks what that input had put into the store. A store that was wiped since began again without it.",
        advice=Advice(Step(f"{KEEP_DIRECTORIES} ", END_OF_PARAGRAPH), RESTORE_LOST_ENTRIES),
        refuted_by="a store that was empty at that time, or that was meant to begin again",
        first_offset=0,
        first_timestamp_ms=row.recreated_ms,
        last_timestamp_ms=row.recreated_ms,
        places=[Place(row.topic, row.partition, 0, "start of the new topic")],
    )


def _describe_settings(row: ChangelogRow, names: Sequence[str]) -> Finding:
    dangers = " ".join(_DANGERS[name] for name in names)
    return _start_finding(row)(
        label="unsafe_changelog",
        certainty=_decide_certainty(row) if CLEANUP_POLICY in names else PROVEN,
        title=f"the changelog {row.topic} has an unsafe {' and '.join(names)}",
        explanation=f"{row.group_id} restores a store from this topic. {dangers}",
        advice=Advice(
            "Unless this is intended, correct it in the application's configuration and in the topic: ",
            _change_settings(row.topic, names),
        ),
        refuted_by=_IS_INTENDED,
        record_count=0,
    )


def _describe_changed(row: ChangelogRow) -> Finding:
    keys = format_count(row.changed_key_count or 0, "key")
    meaning = (
        "The last of them got the same value after the same number of records, so the processing seems to be "
        "repeatable. This is what happens if the store kept aborted writes (KAFKA-20685): the input is applied twice, "
        "and the store, the changelog and the output all carry the wrong values."
        if row.is_end_repeated
        else "A record cache, another order of the input, or values that depend on the clock explain this. "
        "So would a store that kept aborted writes (KAFKA-20685)."
    )
    return _start_finding(row)(
        label="changed_after_abort",
        severity=MAJOR if row.is_end_repeated else INFO,
        title=f"{keys} of {row.topic}-{row.partition} got other values when an aborted transaction was repeated",
        explanation=f"The transaction from offset {row.abort_offset} was aborted. The same process then wrote "
        f"{row.rewritten_key_count or 0:,} of its keys again, and for {keys} the first committed value differs from "
        f"the first aborted one. {meaning}",
        advice=Advice(
            "Check some of the application's results against its input. If they are wrong, correct them or compute "
            "them again from the input. Deleting the state directory does not help, because the changelog holds the "
            f"same values. {UPGRADE}"
        ),
        refuted_by="results that depend on more than the input, such as the clock",
        first_offset=row.abort_offset,
        first_timestamp_ms=row.abort_ms,
        last_timestamp_ms=row.abort_ms,
        record_count=row.changed_key_count,
        places=[Place(row.topic, row.partition, row.abort_offset, "first aborted batch")],
    )
