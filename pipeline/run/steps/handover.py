"""What `ingest` and `replay` leave for the next step in the folder `steps` of the output.

    steps/RUN_ID/ingest.json, replay.json   the `StepRecord` of a finished step
    steps/RUN_ID/state.json.gz              the `RunState`; `run_state.py` has its encoding
    steps/_newest                           the id of the run whose ingest began last

A record also has `format`, the audit's `version`, its `step`, the field names of the rows in the state
(`state_fields`), and a `checksum` of its other keys. All checksums are SHA-256.

A step removes its record and that of the later step before it changes a table, and writes its record last. So a record
always describes tables that belong together. None of this needs Spark.
"""

import hashlib
import json
import posixpath
from collections.abc import Collection
from dataclasses import asdict, dataclass, field, replace
from typing import Any, NamedTuple

from pydantic import TypeAdapter

from pipeline.bronze.ingest.redaction import redact_later_policy
from pipeline.model.errors import OutputChanged, UsageError
from pipeline.model.text import sanitise, suggest_nearest
from pipeline.model.version import VERSION
from pipeline.run.run_folders import STEPS
from pipeline.run.steps import step_settings
from pipeline.run.steps.run_state import RunState, decode_state, encode_state, list_fields
from pipeline.settings.config import Config
from pipeline.storage import commits, store, unfinished
from pipeline.storage.tables import stored
from schemas import bronze, silver
from schemas.table import Table

FOLDER = unfinished.STEPS
FORMAT = 1
TABLES = {"ingest": bronze.TABLES, "replay": silver.TABLES}
"""The tables that each step writes."""
_STATE = "state.json.gz"
NEWEST = "_newest"
"""This file names the run whose ingest began last. No run id begins with an underscore."""


@dataclass(frozen=True)
class Origin:
    """What a run was made from, as its summary states it.

    Attributes:
        redaction: The summary's entry about pseudonyms, or None if names are written as they are.
        lost_for_deep: The replicas whose logs `replay` could not read again.
        lost_for_rules: The replicas whose logs `detect` could not read again.
    """

    run_id: str
    input_fingerprint: str
    settings_hash: str
    redaction: dict[str, Any] | None
    lost_for_deep: tuple[int, ...] = ()
    lost_for_rules: tuple[int, ...] = ()


@dataclass(frozen=True)
class StepRecord:
    """The content of `ingest.json` and `replay.json`, beside `step`, `checksum` and the keys of `_describe_format`.

    Attributes:
        input_bytes: The size of the input, by which later steps choose Spark's settings.
        state_checksum: The checksum of the `state.json.gz` that belongs to these tables.
        rows: The number of the run's rows in each table that this step or an earlier one wrote.
        settings: See `step_settings.dump_settings`.
        withheld: The settings that `detect` has to be given again.
        summary_checksums: For each summary table, the checksum of the names of the run's files.
    """

    origin: Origin
    input_bytes: int
    state_checksum: str
    rows: dict[str, int]
    settings: dict[str, Any]
    withheld: list[str]
    summary_checksums: dict[str, str] = field(default_factory=dict)


class Handover(NamedTuple):
    """What a step needs to continue a run. `changed` names the settings in which it differs from the step before."""

    config: Config
    record: StepRecord
    changed: list[str]


class StoredIngest(NamedTuple):
    """The state of a run, and the settings with which its input was read."""

    state: RunState
    config: Config


def forget_ingest(output: str, run_id: str) -> None:
    """Notes that an ingest begins, so that no step continues from what the run had before."""
    forget_replay(output, run_id)
    store.remove(store.join(output, FOLDER, run_id, "ingest.json"))
    store.write_bytes(store.join(output, FOLDER, NEWEST), run_id.encode())


def forget_replay(output: str, run_id: str) -> None:
    """Notes that the silver tables of a run are about to change."""
    store.remove(store.join(output, FOLDER, run_id, "replay.json"))


def write_ingest(origin: Origin, config: Config, state: RunState) -> StepRecord:
    """Stores the state of a run, and then the record of its ingest."""
    content = encode_state(state, is_redacted=config.redact)
    store.write_bytes(store.join(config.output, FOLDER, origin.run_id, _STATE), content)
    record = StepRecord(
        origin=origin,
        input_bytes=sum(state.plan.input_bytes),
        state_checksum=_compute_checksum(content),
        rows={},
        settings=step_settings.dump_settings(config),
        withheld=step_settings.list_withheld(config),
    )
    return write_record("ingest", record, config.output)


def write_record(step: str, record: StepRecord, output: str) -> StepRecord:
    """Stores that a step is complete. Returns its record, to which the rows of its tables are added."""
    run_id = record.origin.run_id
    rows = {table.full_name: _count_rows(table, output, run_id) for table in TABLES[step]}
    summary_checksums = {
        table.full_name: _compute_files_checksum(table, output, run_id)
        for table in TABLES[step]
        if table.summarises
    }
    record = replace(record, rows=record.rows | rows, summary_checksums=summary_checksums)
    values = _describe_format() | {"step": step} | asdict(record)
    text = json.dumps(values | {"checksum": _compute_checksum(json.dumps(values).encode())})
    store.write_bytes(store.join(output, FOLDER, run_id, f"{step}.json"), text.encode())
    return record


def read_state(output: str, run_id: str) -> RunState:
    """Reads what `write_ingest` stored. `take_over` has checked that it belongs to the run."""
    address = store.join(output, FOLDER, run_id, _STATE)
    try:
        return decode_state(store.read_bytes(address))
    except FileNotFoundError, ValueError:
        raise _describe_damage(address) from None


def find_ingest(output: str, run_id: str) -> StoredIngest | None:
    """Returns what the ingest of a run stored, for a reader. It is None if that is gone, or has another format."""
    try:
        record = json.loads(store.read_bytes(store.join(output, FOLDER, run_id, "ingest.json")))
        content = store.read_bytes(store.join(output, FOLDER, run_id, _STATE))
        if record["state_checksum"] != _compute_checksum(content):
            return None
        if any(
            list_fields().get(name, [])[: len(fields)] != fields
            for name, fields in record["state_fields"].items()
        ):
            return None  # Named tuples are stored as arrays, so only new fields at their end do no harm.
        return StoredIngest(decode_state(content), Config.model_validate(record["settings"]))
    except FileNotFoundError, KeyError, ValueError:
        return None


def has_steps(output: str) -> bool:
    """Whether an ingest has begun in an output."""
    return store.exists(store.join(output, FOLDER, NEWEST))


def find_ingested_run(own: Config) -> str:
    """Returns the id of the run that a step continues. Raises `UsageError` if it has no finished ingest."""
    run_id = own.run_id or _read_newest(own.output)
    _locate_record("ingest", own.output, run_id)
    return run_id


def take_over(own: Config, options: Collection[str] | None = None) -> Handover:
    """Finds the step before `own.stage`, and checks that its run can be continued. The caller holds the lock.

    If a summary table was changed since `replay`, the run's rows are removed from it.

    Args:
        own: The settings that the step was called with. Without a run id, they mean the run whose ingest began last.
        options: See `step_settings.select_given`.

    Raises:
        UsageError: The earlier step is missing, unfinished or of another version, or the settings contradict it.
        OutputChanged: What it stored was changed or removed.
    """
    output = own.output
    run_id = find_ingested_run(own)
    own = own.model_copy(update={"run_id": run_id})
    record = _read_record("ingest", output, run_id)
    if own.stage != "replay":
        record = _read_record("replay", output, run_id)
    _check_state(record, output)
    _check_rows(record, output)
    _remove_changed_summaries(record, output)
    try:
        earlier = step_settings.load_settings(record.settings, own)
    except ValueError:
        raise _describe_damage(store.join(output, FOLDER, run_id)) from None
    requested, names = step_settings.select_given(own, options)
    if record.origin.redaction is not None:
        requested = redact_later_policy(requested, record.origin.redaction)
        # The pattern has made the pseudonyms, and is not stored.
        names = [name for name in names if name != "health.application_pattern"]
    config, changed = step_settings.apply_changes(earlier, requested, names)
    missing = [name for name in record.withheld if name not in names]
    if missing and own.stage != "replay":
        raise UsageError(
            f"run {run_id} has not stored {' and '.join(missing)} in full, to keep redacted names and credentials "
            "out of the output. Give the file of settings again with --conf."
        )
    changed = [name for name in changed if name not in record.withheld]
    record = replace(
        record,
        origin=replace(record.origin, settings_hash=config.fingerprint())
        if changed
        else record.origin,
        settings=step_settings.dump_settings(config),
        withheld=[*missing, *step_settings.list_withheld(config)],
    )
    return Handover(config, record, changed)


def _describe_format() -> dict[str, Any]:
    return {"format": FORMAT, "version": VERSION, "state_fields": list_fields()}


def _read_newest(output: str) -> str:
    if not has_steps(output):
        raise UsageError(
            f"{output} has no run that ingest has started. Give the same --output as you gave to ingest, or "
            "run ingest first."
        )
    return store.read_bytes(store.join(output, FOLDER, NEWEST)).decode(errors="replace").strip()


def _locate_record(step: str, output: str, run_id: str) -> str:
    address = store.join(output, FOLDER, run_id, f"{step}.json")
    if not store.exists(address):
        raise UsageError(sanitise(_explain_absence(step, output, run_id)))
    return address


def _read_record(step: str, output: str, run_id: str) -> StepRecord:
    address = _locate_record(step, output, run_id)
    try:
        values = TypeAdapter(dict[str, Any]).validate_python(json.loads(store.read_bytes(address)))
        if any(values.get(key) != value for key, value in _describe_format().items()):
            raise UsageError(
                f"another version of the audit ran {step} for run {run_id}. "
                "All steps of a run need the same version, so begin again with ingest."
            )
        record = TypeAdapter(StepRecord).validate_python(values)
    except ValueError:
        raise _describe_damage(address, step) from None
    checksum = values.pop("checksum", None)
    is_intact = checksum == _compute_checksum(json.dumps(values).encode())
    if not is_intact or (values["step"], record.origin.run_id) != (step, run_id):
        raise _describe_damage(address, step)
    return record


def _explain_absence(step: str, output: str, run_id: str) -> str:
    if step == "replay":
        command = unfinished.format_step_command(step, output, run_id)
        return f"run {run_id} has no finished replay since its last ingest. Run replay first: {command}"
    runs = sorted(STEPS.list_runs(output))
    if run_id in runs or (has_steps(output) and _read_newest(output) == run_id):
        return f"the ingest of run {run_id} did not finish. Repeat ingest."
    if store.exists(store.join(output, "runs", run_id, "summary.json")):
        return (
            f"run {run_id} cannot be continued, because it has no files in {store.join(output, FOLDER)}. An "
            "earlier version of the audit may have made it. Repeat ingest, or give --input."
        )
    return (
        f"{output} holds no ingest of run {run_id}{suggest_nearest(run_id, runs)}. If the id is correct, "
        "the run has expired (--keep-runs) or was never started. Run ingest first, or give --input."
    )


def _check_state(record: StepRecord, output: str) -> None:
    """Refuses the state of another ingest, which would say wrongly how far each log of the tables was read."""
    address = store.join(output, FOLDER, record.origin.run_id, _STATE)
    if (
        not store.exists(address)
        or _compute_checksum(store.read_bytes(address)) != record.state_checksum
    ):
        raise _describe_damage(address)


def _compute_checksum(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def _check_rows(record: StepRecord, output: str) -> None:
    """Refuses tables that have lost rows, because missing rows would look like missing records or like no fault."""
    run_id = record.origin.run_id
    for step, tables in TABLES.items():
        for table in tables:
            count = None if table.summarises else record.rows.get(table.full_name)
            if count is not None and count != (stored_count := _count_rows(table, output, run_id)):
                raise OutputChanged(
                    f"{table.full_name} has {stored_count:,} rows of run {run_id}, "
                    f"but {step} wrote {count:,}. Restore the table, or repeat {step}."
                )


def _remove_changed_summaries(record: StepRecord, output: str) -> None:
    """Removes the run from each summary that has other files than `replay` wrote. Its large table is then read instead.

    Counting would not do, because the summaries of different inputs often have the same number of rows.
    """
    run_id = record.origin.run_id
    for table in TABLES["replay"]:
        checksum = record.summary_checksums.get(table.full_name)
        if checksum is not None and checksum != _compute_files_checksum(table, output, run_id):
            commits.remove_runs(stored.locate(table, output), [run_id])


def _compute_files_checksum(table: Table, output: str, run_id: str) -> str:
    """Returns a checksum of the run's files in a table. Their names are unique, and stay if the output is moved."""
    files = stored.list_files(table, output, run_id)
    names = sorted((posixpath.basename(file.address), file.live_count) for file in files)
    return _compute_checksum(json.dumps(names).encode())


def _count_rows(table: Table, output: str, run_id: str) -> int:
    """Counts from Delta's log. `OPTIMIZE` and `VACUUM` do not change the result."""
    return sum(file.live_count for file in stored.list_files(table, output, run_id))


def _describe_damage(address: str, step: str = "ingest") -> OutputChanged:
    return OutputChanged(
        sanitise(f"{address} was removed or changed after {step} wrote it. Repeat {step}.")
    )
