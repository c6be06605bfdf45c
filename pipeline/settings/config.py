"""Configuration: `conf/audit.yaml` and what the command line overrides."""

import hashlib
import json
import os
from collections.abc import Collection
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import Field, ValidationError

from pipeline.model.address import parse_address
from pipeline.model.errors import ConfigError
from pipeline.model.text import sanitise
from pipeline.model.verdict import AuditScope
from pipeline.settings import secret, suppressions, yaml_file
from pipeline.settings.applications import (
    Applications,
    CountedApplication,
    DeclaredApplication,
    locate_conditions,
)
from pipeline.settings.databases import Databases
from pipeline.settings.locations import find_refusal, unwrap_delta_path
from pipeline.settings.patterns import fits
from pipeline.settings.sections import Cluster, Gate, Health, Mirror, Report, Selection
from pipeline.settings.suppressions import Suppression
from pipeline.settings.validation import Strict, describe_mistake
from pipeline.settings.values import (
    ANY_CASE,
    FilePath,
    Inputs,
    Milliseconds,
    Target,
    Text,
    Time,
    TopicPatterns,
    Version,
    Whole,
    require_format,
)
from schemas.codes import INTERNAL_TOPICS, MAX_CLOCK_SKEW_MS

DEFAULT_SUPPRESSIONS = "suppressions.yaml"
Stage = Literal["ingest", "replay", "detect", "audit"]
RunId = Annotated[
    str,
    require_format(
        r"[A-Za-z0-9][A-Za-z0-9_.-]{0,79}",
        "the name may have at most 80 letters, digits, '_', '.' and '-', and must begin with a letter or digit",
    ),
]
_PATHS = (
    ("gate", "suites", "file"),
    ("gate", "records", "formats", "schema"),
    ("applications", "checkpoint"),
    ("applications", "outputs", "table"),
    ("applications", "sent", "table"),
    ("applications", "sent", "file"),
    ("databases", "jar"),
)
_NOT_IN_FINGERPRINT = {
    "inputs",
    "state_dirs",
    "cluster",
    "mirror",
    "output",
    "run_id",
    "keep_runs",
    "publish",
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
        state_dirs: folders that hold state directories of Kafka Streams. The audit checks their stores against the
            changelogs.
        output: the folder or address for tables and reports.
        audit_scope: with `topics`, [check only the selected topics and the declared applications](../guides/team.md),
            and read no internal topic. The default is `cluster`, except for Redpanda and for a copy that was
            fetched with `topics`.
        stage: the last step to run. With `audit`, all steps run.
        run_id: the name of the run. If the output has a run of this name, that run is replaced. By default, the name
            is made of the newest time that a broker wrote in the logs, and a hash.
        cluster_id: the id of the cluster. Set it if the input has no `meta.properties`.
        as_of_ms: the time that the verdict is about. By default, this is the newest time that a broker wrote in any
            log. A time after the end of the logs does not make a transaction count as older.
        copy_started_ms: the time at which you began to copy the logs of running brokers. The audit then assumes that
            the copy has everything that is older than this time by more than `marker_grace_ms` plus `clock_skew_ms`.
        kafka_version: the version of the brokers, such as 3.9.1. The audit does not look for defects that this
            version has fixed, and the reports list those that it may still have.
        now_ms: the time that the audit uses as the current time. By default, it reads the clock.
        marker_grace_ms: how long the coordinator may take to write a marker. After this time, the marker counts as
            missing.
        clock_skew_ms: how much the clocks of two brokers may differ. If the logs show more, the audit names a
            sufficient value. With a larger one, it checks less at the start and the end of each log.
        race_window_ms: if a transactional offset commit follows the marker of the previous transaction within this
            time, it counts as exposed to the race of KAFKA-17507.
        transaction_max_timeout_ms: the brokers' setting `transaction.max.timeout.ms`. No transaction may be open for
            longer.
        late_buffer_ms: applies to an open transaction whose transactional id is not in the copy. It counts as hanging
            when it has been open for `transaction_max_timeout_ms` plus this time.
        abort_scan_ms: the brokers' setting `transaction.abort.timed.out.transaction.cleanup.interval.ms`, which says
            how often they look for transactions that have timed out. By default, the audit assumes Kafka's default.
            That is 10 seconds if the copy or `kafka_version` proves Kafka 2.5 or later, and otherwise 60 seconds.
        transaction_state_partitions: the number of partitions of `__transaction_state`. By default, the audit takes
            it from the checkpoint files of the copy.
        applications: the [applications](../guides/declared-applications.md) whose output records the audit counts and
            compares with their input.
        databases: the [databases](../guides/lake-tables.md#postgresql) that hold tables of the applications.
        suppressions: a file that lists findings which you accept until a date. A relative path starts at the folder
            of the settings file. A file named `suppressions.yaml` may be missing, but any other file must exist.
            If your settings file lacks this key, nothing is suppressed. The default settings file of a clone names
            `conf/suppressions.yaml`.
        keep_runs: how many runs stay in the output. Older ones are removed.
        publish: [merge each run into Delta tables](../guides/publish.md) in this schema of Spark's catalog. A value
            that contains `/` is a folder.
        max_examples: how many findings of one code and class the reports show. The tables and `findings.jsonl` do
            not have this limit.
        incremental: [continue where the previous run ended](../reference/incremental.md), and read, replay and store
            only what is new.
        accept_gaps: topics whose retention is shorter than the time between two incremental audits, as names or
            patterns. If their records were deleted before any run had read them, the run can still pass. The report
            lists these [gaps](../reference/incremental.md#gaps).
        read_all: in an incremental audit, read every byte again. Other audits always do. An audit of a running
            cluster also fetches the user partitions that have transactions again.
        deep: also compare the contents of records, and of the stores in `state_dirs`. The audit compares keyed
            hashes, and reads the log files a second time for this.
        redact: replace ids, hosts and folders with pseudonyms. The same name always gets the same pseudonym.
        redact_key_file: a file that holds the key from which pseudonyms are made. The key needs at least 16
            characters. If the environment variable AUDIT_REDACT_KEY is set, it is used instead. Without either, each
            run makes its own key.
    """

    inputs: Inputs = ()
    state_dirs: Inputs = ()
    output: FilePath = "./audit-output"
    audit_scope: Annotated[AuditScope, ANY_CASE] | None = Field(
        default=None, exclude_if=lambda scope: scope != "topics"
    )
    stage: Annotated[Stage, ANY_CASE] = "audit"
    run_id: RunId | None = None
    cluster_id: Text | None = Field(default=None, max_length=249)
    as_of_ms: Time | None = None
    copy_started_ms: Time | None = None
    kafka_version: Version | None = None
    now_ms: Time | None = None
    marker_grace_ms: Milliseconds = Field(default=30_000, ge=0)
    clock_skew_ms: Milliseconds = Field(default=1_000, ge=0, le=MAX_CLOCK_SKEW_MS)
    race_window_ms: Milliseconds = Field(default=250, ge=0)
    transaction_max_timeout_ms: Milliseconds = Field(default=900_000, ge=0)
    late_buffer_ms: Milliseconds = Field(default=300_000, ge=0)
    abort_scan_ms: Milliseconds | None = Field(default=None, ge=0)
    transaction_state_partitions: Whole | None = Field(default=None, ge=1)
    cluster: Cluster = Cluster()
    mirror: Mirror = Mirror()
    applications: Applications = Field(default=(), exclude_if=lambda declared: not declared)
    databases: Databases = Field(default=(), exclude=True)
    gate: Gate = Gate()
    suppressions: tuple[Suppression, ...] = ()
    report: Report = Report()
    health: Health = Health()
    selection: Selection = Selection()
    keep_runs: Whole = Field(default=30, ge=1)
    publish: Target | None = None
    max_examples: Whole = Field(default=32, ge=1)
    incremental: bool = Field(default=False, exclude_if=lambda is_set: not is_set)
    accept_gaps: TopicPatterns | None = Field(
        default=None, exclude_if=lambda topics: topics is None
    )
    read_all: bool = False
    deep: bool = False
    redact: bool = False
    redact_key_file: FilePath | None = None

    @property
    def scope(self) -> AuditScope:
        return self.audit_scope or "cluster"

    @property
    def is_topic_scope(self) -> bool:
        return self.audit_scope == "topics"

    def reads_topic(self, topic: str) -> bool:
        if topic in INTERNAL_TOPICS:
            return not self.is_topic_scope
        return fits(topic, self.selection.topics or "*")

    @property
    def declared_groups(self) -> set[str]:
        return {entry.group for entry in self.applications if entry.group}

    @property
    def pipelines(self) -> list[DeclaredApplication]:
        """The applications whose records are compared one by one, including the producers."""
        return [entry for entry in self.applications if entry.is_compared]

    @property
    def compares_payloads(self) -> bool:
        """Whether a record rule or a pipeline needs the contents of records."""
        return bool(self.gate.records.rules) or any(
            entry.needs_payloads for entry in self.pipelines
        )

    @property
    def counted_applications(self) -> list[CountedApplication]:
        return [
            CountedApplication(entry.group, entry.output_topics, entry.outputs_per_input)
            for entry in self.applications
            if entry.group and entry.outputs and not entry.is_compared
        ]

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
    for keys in _PATHS:
        _anchor_paths(file.values, keys, Path(file.path).parent)
    overrides = dict(overrides)
    suppression_file = _find_suppressions(file.values.pop("suppressions", None), file)
    suppression_file = _find_suppressions(overrides.pop("suppressions", None)) or suppression_file
    if overrides.get("inputs") and isinstance(cluster := file.values.get("cluster"), dict):
        cluster.pop("bootstrap_server", None)  # So the settings of a fetch also serve for its copy.
    for name, value in overrides.items():
        _override(file.values, name, value)
    try:
        config = Config.model_validate(file.values, context=codes)
    except ValidationError as error:
        mistake = describe_mistake(error, Config, file, overrides, are_options=are_options)
        raise ConfigError(mistake) from None
    if config.applications and "applications" not in overrides:
        applications = locate_conditions(config.applications, file)
        config = config.model_copy(update={"applications": applications})
    if config.redact:
        secret.read(config.redact_key_file)
    if suppression_file is None:
        return config
    return config.model_copy(update={"suppressions": suppressions.load(suppression_file, codes)})


def _anchor_paths(values: object, keys: tuple[str, ...], folder: Path) -> None:
    """Lets the relative paths of a setting start at the folder of the settings. A Delta table there needs no `/`."""
    for entry in values if isinstance(values, list) else [values]:
        if not isinstance(entry, dict):
            continue
        value = entry.get(keys[0])
        if keys[1:]:
            _anchor_paths(value, keys[1:], folder)
        elif isinstance(value, str) and value.strip():
            path = unwrap_delta_path(value)
            if keys[0] in ("table", "checkpoint") and find_refusal(path):
                continue
            is_address = parse_address(path).scheme
            is_in_catalog = keys[0] == "table" and "/" not in path
            is_in_catalog &= not os.path.isdir(os.path.join(folder, path, "_delta_log"))
            if not (is_address or is_in_catalog):
                entry[keys[0]] = os.path.join(folder, os.path.expanduser(path))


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
        raise ConfigError(f"{place}suppressions: the value must be the path of a file")
    file = Path(settings.path if settings else "").parent / Path(name).expanduser()
    if not file.exists():
        # Every copy of conf/audit.yaml names the default file, even if nobody has created it.
        if settings and name == DEFAULT_SUPPRESSIONS:
            return None
        raise ConfigError(f"{place}suppressions: the file {sanitise(str(file))} does not exist")
    if file.is_dir():
        raise ConfigError(f"{place}suppressions: {sanitise(str(file))} is a folder, not a file")
    return str(file)
