"""Decides for each key of an upserted table whether its row shows the effect of its newest due record.

`_list_decisions` is the table of all decisions, and `newest_records` explains the columns that it reads. A log is *cut*
if retention or compaction may have removed records from it.
"""

from collections.abc import Iterator
from enum import StrEnum
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.settings.applications import DeclaredApplication
from schemas.delivery import MissingCause


class KeyState(StrEnum):
    """What the table shows of the newest due record of a key."""

    APPLIED = "applied"
    """Its effect, or that of a newer record."""
    EXPLAINED = "explained"
    """Something else, which a record that is not decided can have caused."""
    MISSING = "missing"
    """No row, although the key ends with a value."""
    OUTDATED = "outdated"
    """The row of an older record."""
    KEPT = "kept"
    """A row from before a delete, unless the key was created again after the copy."""
    UNKNOWN = "unknown"
    """The row cannot be compared with the record, for example because a version is missing."""
    DISORDERED = "disordered"
    """The versions and the order of first sending disagree about which record is the newest."""
    TIED = "tied"
    """A version that an older record with other data has too."""
    UNVERSIONED = "unversioned"
    """An older version, while the newest record is a snapshot without one."""
    MAYBE_TRUNCATED = "maybe_truncated"
    """Something that is right only on one side of a TRUNCATE in another partition."""


DOUBTFUL_STATES = (
    KeyState.DISORDERED,
    KeyState.TIED,
    KeyState.UNVERSIONED,
    KeyState.MAYBE_TRUNCATED,
)
"""These keep the run from passing."""
IS_UNDECIDED = f"state IN {tuple(state.value for state in (KeyState.UNKNOWN, *DOUBTFUL_STATES))}"
HAS_OLDER_ROW = f"state IN ('{KeyState.OUTDATED}', '{KeyState.KEPT}')"
HAS_OWN_VERSION = (
    "NOT newest.ends_row AND shown_offset IS NULL AND row_offset IS DISTINCT FROM newest.offset"
)
"""No record of the key has the version of its row, as if the column rounds it."""
_IS_CUT = "complete_from > 0"
_HAS_NEWEST_DATA = "coalesce(row_data, if(is_tied, NULL, shown_data)) = newest.data"
_OTHERWISE = "true"

_Decisions = list[tuple[str | bool, "KeyState | _Decisions"]]
"""Each line has a condition, and then a state or further lines. The first state whose conditions hold counts.

A condition is SQL about one key, or a bool about the whole pipeline. SQL that gives null does not hold. If none of the
further lines decides, the search goes on below them.
"""


class InputTraits(NamedTuple):
    """What all keys together show.

    Attributes:
        may_be_counters: Each life of a key may have the same versions.
        passed_position: If the versions are places in one log, the highest one that is due.
        has_truncates: The keys have the columns of `TruncateEvents.add_other_partitions`.
    """

    may_be_counters: bool
    passed_position: list[int] | None
    has_truncates: bool

    @property
    def is_row_old(self) -> str:
        """The condition that no record which is newer than the copy has given the row its version."""
        if self.passed_position is None:
            return "(NOT may_hide_records)"
        position = ", ".join(f"{number:d}L" for number in self.passed_position)
        return f"(NOT may_hide_records OR row_rank <= array({position}))"


def add_states(keys: DataFrame, entry: DeclaredApplication, traits: InputTraits) -> DataFrame:
    """Adds the `state`, which is null without a due record, and the `excuse` that keeps a loss from being proven."""
    cases = _flatten(_list_decisions(entry, traits))
    branches = " ".join(f"WHEN {test} THEN '{state}'" for test, state in cases)
    state = f"CASE WHEN is_spread THEN '{KeyState.UNKNOWN}' WHEN newest IS NULL THEN NULL {branches} END"
    excuse = f"""CASE WHEN NOT {HAS_OLDER_ROW} OR state IS NULL THEN NULL
        WHEN {_format_may_be_resent(entry)} THEN '{MissingCause.MAYBE_RESENT}'
        WHEN {_format_may_be_newer(entry, traits)} THEN '{MissingCause.MAYBE_NEWER_ROW}' END"""
    return keys.withColumn("state", F.expr(state)).withColumn("excuse", F.expr(excuse))


def _flatten(decisions: _Decisions) -> Iterator[tuple[str, KeyState]]:
    """Yields the branches of an SQL CASE."""
    for condition, result in decisions:
        if condition is False:
            continue
        if condition is True:
            if isinstance(result, KeyState):
                yield _OTHERWISE, result
                return  # No key gets to the later lines.
            yield from _flatten(result)
        elif isinstance(result, KeyState):
            yield condition, result
        else:
            for test, state in _flatten(result):
                yield f"({condition}) AND ({test})", state


def _list_decisions(entry: DeclaredApplication, traits: InputTraits) -> _Decisions:
    """Returns the table for a key that has one partition and a due record. Debezium's longer parts follow below."""
    has_offsets = entry.has_offset_columns
    has_version = bool(entry.version)
    is_of_former_life = "row_rank > newest.rank AND shown_offset < due_delete"
    if has_offsets and traits.may_be_counters:
        is_of_former_life = "row_rank != newest.rank OR row_content != newest.content"
    is_old = "row_offset < complete_from" if has_offsets else traits.is_row_old
    was_sent_earlier = f"is_debezium AND (shown_offset IS NOT NULL OR {_IS_CUT} AND {is_old})"
    return [
        # The key has no row, or a TRUNCATE may have had to remove its row.
        ("row_count = 0 AND newest.ends_row", KeyState.APPLIED),
        ("row_count = 0 AND (last_delete > newest.offset OR newest.may_be_deleted)", KeyState.EXPLAINED),
        (traits.has_truncates, [("NOT newest.ends_row", _DEBEZIUM_TRUNCATES)]),
        ("row_count = 0", KeyState.MISSING),

        # Its row is of a record that is not even due.
        ("row_offset >= due_end OR shown_offset >= due_end", KeyState.APPLIED),

        # It ends with a delete, but has a row.
        ("newest.is_delete", [
            (has_offsets, [("row_offset > newest.offset", KeyState.APPLIED)]),
            ("shown_offset > resent_delete", KeyState.EXPLAINED),
            (has_offsets, KeyState.OUTDATED),
            ("last_write > newest.offset", KeyState.EXPLAINED),
            (f"is_debezium AND {_IS_CUT} AND {traits.is_row_old}", KeyState.KEPT),
            ("may_hide_records AND row_rank > top_version", KeyState.UNKNOWN),
            (_OTHERWISE, KeyState.KEPT),
        ]),

        # It ends with a value, and has a row. Only an offset or a version shows which record has written that row.
        (not entry.compares_updates, KeyState.APPLIED),
        (not has_version, [("row_offset >= last_due OR row_rank >= newest.rank", KeyState.APPLIED)]),
        (has_version, [
            ("lacks_version", KeyState.UNKNOWN),
            ("is_debezium AND newest.is_snapshot AND newest.rank IS NULL", _list_snapshot_decisions(traits)),
            ("row_rank IS NULL OR newest.rank IS NULL", KeyState.UNKNOWN),
            ("is_debezium", _DEBEZIUM_ORDER),
            ("row_offset = newest.offset", KeyState.APPLIED),
            (f"{HAS_OWN_VERSION} AND row_rank < newest.rank AND NOT {_IS_CUT}", KeyState.UNKNOWN),
            # Versions can begin again after a delete, and the row may be from the other side of one.
            (has_offsets, [(f"row_offset < due_delete AND ({is_of_former_life})", KeyState.OUTDATED)]),
            (not has_offsets, [
                (is_of_former_life, KeyState.KEPT),
                ("row_rank < newest.rank AND last_delete >= due_end", KeyState.EXPLAINED),
            ]),
            ("row_rank = newest.rank", KeyState.APPLIED),
            (f"row_rank > newest.rank AND ({was_sent_earlier}) IS NOT TRUE", KeyState.APPLIED),
        ]),
        *_OLDER_ROW,
    ]  # fmt: skip


_OLDER_ROW: _Decisions = [
    # A sink without a guard goes back while changes are sent again.
    ("newest.last_copy >= due_end", KeyState.EXPLAINED),
    (_OTHERWISE, KeyState.OUTDATED),
]

_DEBEZIUM_TRUNCATES: _Decisions = [
    ("row_count = 0 AND any_truncate IS NOT NULL", [
        ("newest.rank < any_truncate.version", KeyState.EXPLAINED),
        ("(last_version > any_truncate.version) IS NOT TRUE", KeyState.MAYBE_TRUNCATED),
    ]),
    (
        "passed_truncate IS NOT NULL AND (greatest(last_version, row_rank) > passed_truncate.version) IS NOT TRUE",
        KeyState.MAYBE_TRUNCATED,
    ),
]  # fmt: skip
"""For a TRUNCATE in another partition. Versions can explain that a row is gone, but never prove that it must go."""

_ROW_MAY_BE_NEWER = "row_rank > newest.rank OR shown_offset > newest.offset"
_DEBEZIUM_ORDER: _Decisions = [
    # The version has fallen within the key's last life.
    ("NOT newest.is_snapshot AND top_write.life = newest.life AND top_write.version > newest.rank", [
        # The log begins amid changes that were then sent again, and the row has the last and highest of them.
        (f"{_IS_CUT} AND row_rank = top_write.version AND shown_offset = last_due", KeyState.APPLIED),
        (_OTHERWISE, KeyState.DISORDERED),
    ]),
    # Different changes have the newest version, so only the row's offset tells them apart.
    ("is_tied AND row_rank = newest.rank", [
        (f"row_offset >= last_due OR {_HAS_NEWEST_DATA}", KeyState.APPLIED),
        ("row_data IS NULL", KeyState.TIED),
        *_OLDER_ROW,
    ]),
    # In a log that is cut, the first copy that is left may not be the first sending.
    (f"shown_origin > newest.origin AND (NOT {_IS_CUT} OR {_ROW_MAY_BE_NEWER})", KeyState.APPLIED),
    (f"newest.is_snapshot AND {_HAS_NEWEST_DATA} AND ({_ROW_MAY_BE_NEWER})", KeyState.APPLIED),
]  # fmt: skip
"""With Debezium, a higher version is not always the newer one."""


def _list_snapshot_decisions(traits: InputTraits) -> _Decisions:
    """For a snapshot of Debezium without a version.

    A sink may apply it, and keep the row's old version. So only an offset proves a loss.
    """
    may_be_newer_than_copy = (
        f"shown_offset IS NULL AND row_offset IS NULL AND NOT {traits.is_row_old}"
    )
    return [
        ("row_offset >= newest.offset", KeyState.APPLIED),
        ("row_rank IS NULL AND row_offset IS NULL", [
            ("is_tied", KeyState.TIED),
            (_IS_CUT, KeyState.UNKNOWN),  # The row may be of an earlier snapshot.
        ]),
        (_HAS_NEWEST_DATA, KeyState.APPLIED),
        ("row_data IS NOT NULL", KeyState.OUTDATED),
        (bool(traits.passed_position), [(may_be_newer_than_copy, KeyState.UNKNOWN)]),
        (_OTHERWISE, KeyState.UNVERSIONED),
    ]  # fmt: skip


def _format_may_be_resent(entry: DeclaredApplication) -> str:
    """The newest record may repeat a change that has left Kafka, and that is older than the row."""
    if entry.version:
        # A snapshot is never sent again, but it can repeat the data of the row's record.
        may_repeat = "NOT newest.is_snapshot OR shown_offset IS NULL"
        return f"is_debezium AND {_IS_CUT} AND ({may_repeat}) AND row_rank > last_version"
    is_of_removed_record = "row_content IS NULL AND row_offset < complete_from"
    is_sent_later_too = f"{_IS_CUT} AND shown_offset > newest.offset"
    return f"newest.has_source AND NOT newest.ends_row AND ({is_of_removed_record} OR {is_sent_later_too})"


def _format_may_be_newer(entry: DeclaredApplication, traits: InputTraits) -> str:
    """The key may have been created again after the copy."""
    if entry.has_offset_columns:
        return "false"
    is_kept = f"state = '{KeyState.KEPT}'"
    if traits.may_be_counters:
        return f"may_hide_records AND ({is_kept} OR shown_offset IS NULL)"
    return f"may_hide_records AND {is_kept} AND (row_rank <= top_version) IS NOT TRUE"
