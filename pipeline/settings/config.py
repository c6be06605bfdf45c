"""Configuration: `conf/audit.yaml` and what the command line overrides."""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Collection
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import Field, ValidationError

from pipeline.model.errors import ConfigError
from pipeline.model.text import sanitise
from pipeline.settings import secret, suppressions, yaml_file
from pipeline.settings.applications import Applications
from pipeline.settings.sections import Cluster, Gate, Health, Report, Selection
from pipeline.settings.suppressions import Suppression
from pipeline.settings.validation import Strict, describe_mistake
from pipeline.settings.values import (
    ANY_CASE,
    FilePath,
    Inputs,
    Milliseconds,
    Text,
    Time,
    Version,
    Whole,
    require_format,
)

DEFAULT_SUPPRESSIONS = "suppressions.yaml"
Stage = Literal["ingest", "replay", "detect", "audit"]
RunId = Annotated[
    str,
    require_format(
        r"[A-Za-z0-9][A-Za-z0-9_.-]{0,79}",
        "letters, digits, '_', '.' and '-', 80 at most, beginning with a letter or digit",
    ),
]
_NOT_IN_FINGERPRINT = {
    "inputs",
    "state_dirs",
    "cluster",
    "output",
    "run_id",
    "keep_runs",
    "now_ms",
    "stage",
    "report",
    "max_examples",
    "redact_key_file",
    "read_all",
}


class Config(Strict):
    """The settings of a run.

    Attributes:
        inputs: the folders, files or addresses to read.
        state_dirs: folders with state directories of Kafka Streams, whose stores are checked against their changelogs.
        output: the folder or address for tables and reports.
        stage: the last stage to run; `audit` runs all of them.
        run_id: the name of the run, which replaces a run of that name. None: the newest time in the logs and a hash.
        cluster_id: the id of the cluster, if the input has no `meta.properties`.
        as_of_ms: the moment that the verdict is about. A time after the end of the logs does not make anything older.
            None: the newest time that a broker wrote in any log.
        copy_started_ms: when the copy of running brokers began. Anything older by more than `marker_grace_ms` plus
            `clock_skew_ms` was on disk by then.
        kafka_version: the version of the brokers, such as 3.9.1. Defects that it has fixed are not looked for.
        now_ms: the time to use instead of the clock.
        marker_grace_ms: how long the coordinator may take to write a marker before it counts as missing.
        clock_skew_ms: how far the clocks of two brokers may differ.
        race_window_ms: a transactional offset commit this soon after the previous transaction's marker is exposed to
            the race of KAFKA-17507.
        transaction_max_timeout_ms: `transaction.max.timeout.ms` of the brokers. No transaction may be open for longer.
        late_buffer_ms: an open transaction whose owner is not in the copy counts as hanging once it exceeds
            `transaction_max_timeout_ms` by this much.
        abort_scan_ms: `transaction.abort.timed.out.transaction.cleanup.interval.ms` of the brokers, which is how late
            they notice a timeout. None: Kafka's default, 10 seconds if the copy or `kafka_version` proves 2.5 or
            later, else the 60 seconds of older brokers.
        transaction_state_partitions: the number of partitions of `__transaction_state`. None: as the checkpoints show.
        applications: [applications](declared-applications.md) whose output is counted against their input.
        suppressions: a file of findings that are accepted until a date. A relative path starts at the folder of the
            settings. The default `suppressions.yaml` may be missing; any other file must exist. None: no suppressions.
        keep_runs: how many runs stay in the output. Older ones are removed.
        max_examples: how many findings of one code and class the reports show. Tables and `findings.jsonl` hold all.
        incremental: [continue where the previous run ended](incremental.md), and read, replay and store only what
            is new.
        read_all: read every byte again, even of segments that have not changed since an earlier run.
        deep: compare the contents of records, and of the stores in `state_dirs`, by keyed hash. This reads the log
            files a second time.
        redact: replace ids, hosts and folders with pseudonyms. The same name always gets the same pseudonym.
        redact_key_file: a file with the key for pseudonyms, at least 16 characters. The environment variable
            AUDIT_REDACT_KEY takes precedence. Without either, each run makes its own key.
    """

    inputs: Inputs = ()
    state_dirs: Inputs = ()
    output: FilePath = "./audit-output"
    stage: Annotated[Stage, ANY_CASE] = "audit"
    run_id: RunId | None = None
    cluster_id: Text | None = Field(default=None, max_length=249)
    as_of_ms: Time | None = None
    copy_started_ms: Time | None = None
    kafka_version: Version | None = None
    now_ms: Time | None = None
    marker_grace_ms: Milliseconds = Field(default=30_000, ge=0)
    clock_skew_ms: Milliseconds = Field(default=1_000, ge=0, le=60_000)
    race_window_ms: Milliseconds = Field(default=250, ge=0)
    transaction_max_timeout_ms: Milliseconds = Field(default=900_000, ge=0)
    late_buffer_ms: Milliseconds = Field(default=300_000, ge=0)
    abort_scan_ms: Milliseconds | None = Field(default=None, ge=0)
    transaction_state_partitions: Whole | None = Field(default=None, ge=1)
    cluster: Cluster = Cluster()
    applications: Applications = Field(default=(), exclude_if=lambda declared: not declared)
    gate: Gate = Gate()
    suppressions: tuple[Suppression, ...] = ()
    report: Report = Report()
    health: Health = Health()
    selection: Selection = Selection()
    keep_runs: Whole = Field(default=30, ge=1)
    max_examples: Whole = Field(default=32, ge=1)
    incremental: bool = Field(default=False, exclude_if=lambda is_set: not is_set)
    read_all: bool = False
    deep: bool = False
    redact: bool = False
    redact_key_file: FilePath | None = None

    def fingerprint(self) -> str:
        """Returns the SHA-256 of the settings that influence results."""
        fields = self.model_dump(mode="json", exclude=_NOT_IN_FINGERPRINT)
        text = json.dumps(fields, sort_keys=True, separators=(",", ":"))
        return hashlib.sha256(text.encode()).hexdigest()


def load(
    path: str | None,
    overrides: dict[str, Any],
    codes: Collection[str] = (),
    *,
    are_options: bool = True,
) -> Config:
    """Reads the settings.

    Args:
        path: A YAML file, or None for the defaults.
        overrides: Values that replace those of the file, by dotted name such as `gate.severity`.
        codes: The detectors that the gate and suppressions may name. If it is empty, they may name any.
        are_options: Whether the overrides come from the command line, so that a mistake names their option.

    Raises:
        ConfigError: A file cannot be read or holds a mistake. The message is one line and names the place.
    """
    file = yaml_file.YamlFile("", {}, {}) if path is None else yaml_file.read(path)
    for keys in (("gate", "suites", "file"), ("gate", "records", "formats", "schema")):
        _anchor_paths(file.values, keys, Path(file.path).parent)
    overrides = dict(overrides)
    suppression_file = _find_suppressions(file.values.pop("suppressions", None), file)
    suppression_file = _find_suppressions(overrides.pop("suppressions", None)) or suppression_file
    for name, value in overrides.items():
        _override(file.values, name, value)
    try:
        config = Config.model_validate(file.values, context=codes)
    except ValidationError as error:
        mistake = describe_mistake(error, Config, file, overrides, are_options=are_options)
        raise ConfigError(mistake) from None
    if config.redact:
        secret.read(config.redact_key_file)
    if suppression_file is None:
        return config
    return config.model_copy(update={"suppressions": suppressions.load(suppression_file, codes)})


def _anchor_paths(values: object, keys: tuple[str, ...], folder: Path) -> None:
    """Lets the relative paths of a setting start at the folder of the settings."""
    for entry in values if isinstance(values, list) else [values]:
        if not isinstance(entry, dict):
            continue
        value = entry.get(keys[0])
        if keys[1:]:
            _anchor_paths(value, keys[1:], folder)
        elif isinstance(value, str) and value.strip():
            entry[keys[0]] = str(folder / os.path.expanduser(value))


def _override(values: dict[str, Any], dotted_name: str, value: Any) -> None:
    """Sets a value. A section that is not a mapping stays as it is, so that it is refused with its line."""
    name, _, inner_name = dotted_name.partition(".")
    if not inner_name:
        values[name] = value
    elif isinstance(section := values.get(name) or {}, dict):
        values[name] = dict(section)
        _override(values[name], inner_name, value)


def _find_suppressions(name: Any, settings: yaml_file.YamlFile | None = None) -> str | None:
    """Returns the path of the suppression file that the settings, or else an option, name."""
    if name is None or isinstance(name, yaml_file.Blank):
        return None
    place = settings.locate("suppressions") if settings else "--"
    if not isinstance(name, str) or not name.strip():
        raise ConfigError(f"{place}suppressions: a file is expected")
    file = Path(settings.path if settings else "").parent / Path(name).expanduser()
    if not file.exists():
        # Every copy of conf/audit.yaml names the default file, even if nobody has created it.
        if settings and name == DEFAULT_SUPPRESSIONS:
            return None
        raise ConfigError(f"{place}suppressions: {sanitise(str(file))}: No such file")
    if file.is_dir():
        raise ConfigError(f"{place}suppressions: {sanitise(str(file))} is a folder, not a file")
    return str(file)
