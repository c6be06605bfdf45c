"""The sections `cluster`, `gate`, `report`, `health` and `selection` of the settings."""

import re
from typing import Annotated, Literal

from pydantic import AfterValidator, Field, FiniteFloat, field_validator, model_validator

from pipeline.model.text import suggest_nearest
from pipeline.settings.record_rules import RecordRules
from pipeline.settings.validation import Strict, WithoutBlanks
from pipeline.settings.values import (
    ANY_CASE,
    AS_LIST,
    Bytes,
    DetectorCode,
    DetectorPatterns,
    FilePath,
    Inputs,
    Milliseconds,
    Patterns,
    Text,
    Time,
    WebAddress,
    Whole,
    require_format,
)
from schemas import DOCUMENTED
from schemas.table import OneRun

TABLES = {
    name: table for name, table in DOCUMENTED.items() if table.history is not OneRun.ONLY_NIGHTS
}
Severity = Literal["critical", "major", "minor", "info"]
Certainty = Literal["proven", "proven_if_complete", "consistent_with", "suspicion"]
TopicPrefix = Annotated[
    Text,
    require_format(
        r"[A-Za-z0-9._-]+", "the name of a topic has only letters, digits, '.', '_' and '-'"
    ),
]


class Cluster(Strict):
    """A running cluster to audit instead of `inputs`.

    Attributes:
        bootstrap_server: the brokers to connect to, as HOST:PORT. Separate several with commas.
        command_config: a file with client properties, such as the one that you give to Kafka's own tools.
        map_address: pairs of the form ADVERTISED=REACHABLE. Use them if you reach a broker at another address than it
            advertises.
        max_bytes_per_second: the highest download rate of all connections together, such as 50M. By default, only the
            brokers' quotas limit it.
        payloads: also store the keys, values and headers of records.
        tiered_storage: also fetch the records that are only in tiered storage.
        all_replicas: also fetch the followers that are in sync, to compare them with their leaders.
        read_markers: let `blocked` read the batch headers around a hanging transaction in a user topic.
        copy_folder: the folder in which an audit keeps the logs that it fetched. By default, this is `fetched` in the
            output. With `redact`, they are not kept by default.
    """

    bootstrap_server: Text | None = None
    command_config: FilePath | None = None
    map_address: Annotated[tuple[Text, ...], AS_LIST] = ()
    max_bytes_per_second: Bytes | None = Field(default=None, ge=1)
    payloads: bool = False
    tiered_storage: bool = False
    all_replicas: bool = False
    read_markers: bool = False
    copy_folder: FilePath | None = None


class Mirror(Strict):
    """The target of the command [`mirror`](../guides/mirror.md). Its source is `cluster` or `inputs`.

    Attributes:
        target_bootstrap_server: the brokers of the cluster to which the mirror writes.
        target_command_config: a file with the client properties for that cluster. The source's file is never used for
            it.
        target_map_address: like `cluster.map_address`, for the target.
        target_inputs: a copy of the target with payloads, instead of a running cluster.
        target_prefix: what the mirror puts before the name of each topic, such as `east.`. By default, the audit
            recognises `ALIAS.TOPIC` and equal names.
        equal_names: compare only topics that have the same name on both sides.
        exactly_once: the mirror is meant to copy each record once, so repeated records fail the run.
        max_delay: the mirror counts as stopped if a record has waited for longer, and the target does not grow.
    """

    target_bootstrap_server: Text | None = None
    target_command_config: FilePath | None = None
    target_map_address: Annotated[tuple[Text, ...], AS_LIST] = ()
    target_inputs: Inputs = ()
    target_prefix: TopicPrefix | None = None
    equal_names: bool = False
    exactly_once: bool = False
    max_delay: Milliseconds = Field(default=900_000, ge=1_000)

    @property
    def given_prefix(self) -> str | None:
        return "" if self.equal_names else self.target_prefix

    @field_validator("target_prefix", mode="before")
    @classmethod
    def _refuse_empty_prefix(cls, prefix: object) -> object:
        if isinstance(prefix, str) and not prefix.strip():
            raise ValueError(
                "the prefix is empty. If the topics have the same names on both sides, use --equal-names "
                "or equal_names: true instead."
            )
        return prefix

    @model_validator(mode="after")
    def _check_names(self) -> Mirror:
        if self.equal_names and self.target_prefix:
            raise ValueError("set either target_prefix or equal_names, not both")
        return self


class Rule(WithoutBlanks):
    """Sets other thresholds for some findings. The first rule whose patterns all match applies.

    Attributes:
        code: the detectors that the rule applies to.
        topic: the topics that the rule applies to. If you leave it out, the rule also applies to findings without a
            topic.
        severity: the lowest severity that fails a run. With `none`, these findings never fail it. By default,
            `gate.severity` applies.
        certainty: the lowest certainty that fails a run. By default, `gate.certainty` applies.
    """

    code: DetectorPatterns = "*"
    topic: Patterns | None = None
    severity: Annotated[Severity | Literal["none"] | None, ANY_CASE] = None
    certainty: Annotated[Certainty | None, ANY_CASE] = None


def _check_table(written: str) -> str:
    name = written if "." in written else written.replace("_", ".", 1)
    if name not in TABLES:
        raise ValueError(f"there is no table {written!r}{suggest_nearest(name, list(TABLES))}")
    return name


class Suite(WithoutBlanks):
    """A suite of Great Expectations that the rows of each run have to pass.

    Attributes:
        table: one of the [tables](tables.md), such as `silver.transaction`.
        file: the suite's JSON file.
    """

    table: Annotated[Text, AfterValidator(_check_table)]
    file: FilePath


class Gate(Strict):
    """A run fails if a new or open finding reaches both thresholds and is not suppressed.

    Attributes:
        severity: the lowest severity that fails a run.
        certainty: the lowest certainty that fails a run.
        require: the detectors that must be able to check the input. If one cannot, the run does not pass. By default,
            these are the detectors for which the input has the necessary logs.
        rules: other thresholds for some detectors or topics.
        max_copy_age_ms: the run fails if the copy is older than this. The age counts from the fetch, or else from the
            newest time that a broker wrote, such as that of a marker. By default, the copy may have any age.
        suites: your own suites of Great Expectations. They do not change the name of a run.
        data_docs: write the Data Docs of Great Expectations into the run's folder.
    """

    severity: Annotated[Severity, ANY_CASE] = "major"
    certainty: Annotated[Certainty, ANY_CASE] = "proven"
    require: Annotated[tuple[DetectorCode, ...] | None, AS_LIST] = None
    rules: Annotated[tuple[Rule, ...], AS_LIST] = ()
    max_copy_age_ms: Milliseconds | None = Field(default=None, ge=0)
    suites: Annotated[tuple[Suite, ...], AS_LIST] = Field(default=(), exclude=True)
    data_docs: bool = Field(default=False, exclude=True)
    records: RecordRules = Field(
        default=RecordRules(), exclude_if=lambda section: not section.rules
    )


class Report(Strict):
    """Settings of the HTML report. Its charts draw the alert thresholds of your monitoring as lines.

    Attributes:
        html_assets: with `inline`, the style and the script are inside the page. With `dir`, they are files next to
            it.
        docs_url: the address at which you have published the folder `docs`. Findings then link to the page of their
            detector.
        timed_out_per_s: your alert threshold for the number of transactions that time out per second.
        ongoing: your alert threshold for the number of transactions that are open at the same time.
        commit_latency_ms: your alert threshold for the time from the coordinator's decision (PrepareCommit or
            PrepareAbort) to the end of a transaction.
        coordinator_backlog: your alert threshold for the number of records of `__transaction_state` above the high
            watermark.
    """

    html_assets: Annotated[Literal["inline", "dir"], ANY_CASE] = "inline"
    docs_url: WebAddress | None = None
    timed_out_per_s: FiniteFloat = Field(default=1.0, gt=0)
    ongoing: Whole = Field(default=10_000, ge=1)
    commit_latency_ms: Milliseconds = Field(default=5_000, ge=1)
    coordinator_backlog: Whole = Field(default=1_000, ge=1)


def _check_pattern(text: str) -> str:
    try:
        groups = re.compile(text).groupindex
    except re.error as error:
        raise ValueError(f"this is not a regular expression: {error}") from None
    if "application" not in groups:
        raise ValueError(
            "the pattern must have (?P<application>...) around the name of the application"
        )
    return text


class Health(Strict):
    """Thresholds for findings about how applications use transactions, such as slow commits or frequent fencing.

    Attributes:
        commit_latency_ms: the longest normal time from the coordinator's decision (PrepareCommit or PrepareAbort) to
            the end of a transaction.
        long_running_ms: the longest normal time from the first write of a transaction to its end.
        near_timeout_share: a transaction counts as close to its timeout if it used this share of its
            `transaction.timeout.ms`.
        storm_fences: a transactional id is reported if InitProducerId aborted this many of its transactions within
            `storm_window_ms`.
        storm_window_ms: the length of time in which `storm_fences` are counted.
        reuse_fences: a transactional id is reported if another instance aborted this many of its transactions within
            `reuse_window_ms`.
        reuse_window_ms: the length of time in which `reuse_fences` are counted.
        forecast_days: a producer is reported if it will run out of epochs within this many days.
        unbounded_ids: an application is reported if it has this many transactional ids, and used most of them only
            once.
        application_pattern: a regular expression that finds the name of the application in a transactional id. The
            name is what its group `application` matches.
    """

    commit_latency_ms: Milliseconds = Field(default=5_000, ge=1)
    long_running_ms: Milliseconds = Field(default=60_000, ge=1)
    near_timeout_share: FiniteFloat = Field(default=0.8, gt=0, le=1)
    storm_fences: Whole = Field(default=10, ge=2)
    storm_window_ms: Milliseconds = Field(default=600_000, ge=1)
    reuse_fences: Whole = Field(default=3, ge=2)
    reuse_window_ms: Milliseconds = Field(default=300_000, ge=1)
    forecast_days: Whole = Field(default=30, ge=1)
    unbounded_ids: Whole = Field(default=500, ge=2)
    application_pattern: Annotated[Text, AfterValidator(_check_pattern)] | None = None


class Selection(Strict):
    """Selects the findings that are shown and count for the verdict. A selection that matches nothing is an error.

    Attributes:
        topics: select only these topics. The partitions of other user topics are not read.
        transactional_id: select only these transactional ids.
        group: select only these consumer groups.
        producer_id: select only this producer id.
        since_ms: select only findings that end at or after this time.
        until_ms: select only findings that begin before this time.
    """

    topics: Patterns | None = None
    transactional_id: Patterns | None = None
    group: Patterns | None = None
    producer_id: Whole | None = None
    since_ms: Time | None = None
    until_ms: Time | None = None

    @model_validator(mode="after")
    def _check_time_order(self) -> Selection:
        since_ms = self.since_ms
        until_ms = self.until_ms
        if since_ms is not None and until_ms is not None and since_ms > until_ms:
            raise ValueError("since is later than until, so the selection would be empty")
        return self
