"""Finds the run from which an incremental audit continues, and what has to be read in full before any file is read."""

from typing import Any, NamedTuple

import schemas
from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from pipeline.bronze.coverage.nights.night import FullRead
from pipeline.bronze.inputs.inventory import LOG, Plan
from pipeline.bronze.inputs.store_folder import CHANGELOG_SUFFIX
from pipeline.detect.common.detector import Lifetime
from pipeline.gold.registry.detectors import BY_CODE
from pipeline.model.errors import StorageError
from pipeline.model.summary import NightFacts, parse_summary
from pipeline.model.version import VERSION
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits
from pipeline.storage import data_files, parquet
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import (
    History,
    TopicPartition,
    count_rows,
    has_progress,
    is_intact,
)
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.scan import are_sound
from schemas import bronze, gold, nights
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC
from schemas.table import ByLog

_STATE_FORMAT = 6
"""Raise it when a saved state, or a rule that judged the stored rows, changes. The next audit then reads everything."""
_FREE_SETTINGS = {
    "gate",
    "suppressions",
    "selection",
    "as_of_ms",
    "copy_started_ms",
    "deep",
    "accept_gaps",
}
"""These settings may change from night to night, because no saved state and no carried finding depends on them."""
_CHECKED_AGAIN = (
    DoubtKind.EXPIRED_ROWS,
    DoubtKind.MISSING_TXN_INDEX,
    DoubtKind.REPLICAS_MAY_DIFFER,
)


class PreviousNight(NamedTuple):
    """An earlier night, if its state can be used.

    Attributes:
        history: That run with its own earlier nights.
        full_reads: Those of its partitions that have to be read in full anyway.
    """

    history: History
    facts: NightFacts
    full_reads: dict[TopicPartition, FullRead]


def hash_state_settings(config: Config) -> str:
    """Returns a hash of everything that has to stay the same for an audit to continue from a state."""
    defaults = {name: Config.model_fields[name].default for name in _FREE_SETTINGS}
    return f"{VERSION}-{_STATE_FORMAT}-{config.model_copy(update=defaults).fingerprint()[:16]}"


def find_previous_night(
    config: Config, plan: Plan, run_id: str, earlier_runs: list[dict[str, Any]]
) -> PreviousNight | FullRead:
    """Returns the newest night that read anything, or why everything has to be read in full."""
    if config.read_all:
        return FullRead.REQUESTED
    if not can_continue(plan):
        return FullRead.KIND_OF_INPUT
    if config.redact and not earlier_runs and stored.list_runs(gold.RUN, config.output) - {run_id}:
        return FullRead.OTHER_KEY  # `earlier_runs` leaves out the runs with other pseudonyms.
    newest = next(filter(has_progress, reversed(earlier_runs)), None)
    return open_night(config, plan, run_id, newest) if newest else FullRead.NO_STATE


def open_night(
    config: Config, plan: Plan, run_id: str, earlier_run: dict[str, Any]
) -> PreviousNight | FullRead:
    """Returns an earlier night, or why the run cannot continue from it."""
    summary = parse_summary(earlier_run["summary"])
    if summary["night"]["settings_hash"] != hash_state_settings(config):
        return FullRead.SETTINGS_CHANGED
    previous_id = earlier_run["run_id"]
    has_rows = is_intact(earlier_run, count_rows(config.output))
    if not has_rows or _lacks_files(config.output, previous_id):
        return FullRead.TABLES_LOST
    history = History(config.output, previous_id, ignored=run_id)
    if history.continues_from(run_id):
        return FullRead.NIGHT_REPLACED
    doubted = (doubt for doubt in read_doubts(summary) if doubt.kind in _CHECKED_AGAIN)
    again = {key for doubt in doubted for key in doubt.partitions}
    again |= _list_partitions_with_flawed_files(config.output, previous_id)
    full_reads = dict.fromkeys(again & history.progress.keys(), FullRead.CHECKED_AGAIN)
    for key in history.progress:
        if _needs_all_records(config, plan, key[0]):
            full_reads[key] = FullRead.RECORDS_NEEDED
    return PreviousNight(history, summary["night"], full_reads)


def can_continue(plan: Plan) -> bool:
    """Whether an input is one copy of the brokers' own files, so that each partition has one state."""
    return all(replica.source == LOG and not replica.copy for replica in plan.replicas)


def has_sound_history(output: str, run_id: str) -> bool:
    """Checks every file that a night and its earlier nights would add to the history of a full read.

    A full read is the way out if such a file is damaged, so it must not depend on one.
    """
    try:
        run_ids = History(output, run_id).list_nights()
    except StorageError as error:
        if error.is_transient:
            raise
        return False
    spread = (table for table in schemas.TABLES if isinstance(table.history, ByLog))
    files = [
        file
        for table in (bronze.SEGMENT, *spread)
        for file in stored.list_files(table, output)
        if file.partition[parquet.RUN] in run_ids
    ]
    return are_sound(files)


def _lacks_files(output: str, run_id: str) -> bool:
    """A file may be gone or damaged although the log of its Delta table lists it.

    Spark reads the states without checking their checksums, and one wrong bit in them can cause false alarms.
    """
    states = [
        file
        for table in (*nights.STATE_TABLES, nights.PROGRESS, bronze.SEGMENT)
        for file in stored.list_files(table, output, run_id)
    ]
    entries = stored.list_files(bronze.ENTRY, output, run_id)
    return not (data_files.are_present(entries) and are_sound(states))


def _list_partitions_with_flawed_files(output: str, run_id: str) -> set[TopicPartition]:
    """A file can be repaired, and only a full read shows whether it was."""
    columns = ("code", "class", "severity", "topic", "partition")
    statuses = {"status": [*gold.CURRENT, "suppressed", "not_seen"]}
    findings = RunTables(output, run_id).allow_lost().read(gold.FINDING, columns, statuses)
    return {
        (row["topic"], row["partition"])
        for row in findings.to_pylist()
        if (detector := BY_CODE.get(row["code"])) and row["severity"] != "info"
        # A flawed segment is read again in any case, and a coordinator's full read would make all others full too.
        if detector.get_lifetime(row["class"]) is Lifetime.FILES and row["topic"] != TXN_TOPIC
    }


def _needs_all_records(config: Config, plan: Plan, topic: str) -> bool:
    if topic in INTERNAL_TOPICS:
        return False
    is_in_rule = any(fits(topic, pattern) for pattern in config.gate.records.topics)
    return config.deep or is_in_rule or (bool(plan.stores) and topic.endswith(CHANGELOG_SUFFIX))
