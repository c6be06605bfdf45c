"""The sections `cluster`, `gate`, `report`, `health` and `selection` of the settings."""

from __future__ import annotations

import re
from typing import Annotated, Literal

from pydantic import AfterValidator, Field, FiniteFloat, model_validator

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
    Milliseconds,
    Patterns,
    Text,
    Time,
    WebAddress,
    Whole,
)
from schemas import bronze, gold, silver

TABLES = {
    f"{table.layer}.{table.name}": table
    for layer in (bronze, silver, gold)
    for table in layer.TABLES
}
Severity = Literal["critical", "major", "minor", "info"]
Certainty = Literal["proven", "proven_if_complete", "consistent_with", "suspicion"]


class Cluster(Strict):
    """A running cluster to audit in place of `inputs`.

    Attributes:
        bootstrap_server: brokers as HOST:PORT, separated by commas.
        command_config: the client.properties that Kafka's own tools take.
        map_address: pairs of ADVERTISED=REACHABLE, for brokers that are reached at another address.
        max_bytes_per_second: the limit for all connections together, such as 50M. None: only the brokers' quotas.
        payloads: store the keys, values and headers of records too.
        tiered_storage: also fetch what is only in tiered storage.
        all_replicas: also fetch the followers that are in sync, to compare them with their leaders.
        read_markers: let `blocked` read the batch headers around a hanging transaction of a user topic.
        copy_folder: where an audit keeps what it fetched. None: `fetched` in the output; with `redact`, nowhere.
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


class Rule(WithoutBlanks):
    """Sets other thresholds for some findings. The first rule whose patterns all match applies.

    Attributes:
        code: the detectors that it applies to.
        topic: the topics that it applies to. None also matches findings without a topic.
        severity: the lowest severity that fails; with `none`, nothing fails. None keeps the general threshold.
        certainty: the lowest certainty that fails. None keeps the general threshold.
    """

    code: DetectorPatterns = "*"
    topic: Patterns | None = None
    severity: Annotated[Severity | Literal["none"] | None, ANY_CASE] = None
    certainty: Annotated[Certainty | None, ANY_CASE] = None


def _check_table(written: str) -> str:
    name = written if "." in written else written.replace("_", ".", 1)
    if name not in TABLES:
        raise ValueError(f"no table {written!r}{suggest_nearest(name, list(TABLES))}")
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
        severity: the lowest severity that fails.
        certainty: the lowest certainty that fails.
        require: the detectors that must be able to judge. None: those whose inputs are present.
        rules: exceptions by detector and topic.
        max_copy_age_ms: how old the newest time that a broker wrote may be. None: any age.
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
        html_assets: whether style and script are inside the page, or in files beside it (`dir`).
        docs_url: where the folder `docs` is published. Findings then link to the page of their detector.
        timed_out_per_s: the threshold for transactions that time out per second.
        ongoing: the threshold for transactions that are open at once.
        commit_latency_ms: the threshold for the time from Prepare* to Complete*.
        coordinator_backlog: the threshold for records of `__transaction_state` beyond the high watermark.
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
        raise ValueError(f"not a regular expression: {error}") from None
    if "application" not in groups:
        raise ValueError("write (?P<application>...) around the application's name")
    return text


class Health(Strict):
    """Thresholds above which the use of transactions is reported as a weakness.

    Attributes:
        commit_latency_ms: the time from Prepare* to Complete*.
        long_running_ms: the time from the first write of a transaction to its end.
        near_timeout_share: the share of `transaction.timeout.ms` that a transaction used.
        storm_fences: the number of transactions of one id that InitProducerId aborted within `storm_window_ms`.
        storm_window_ms: the window for `storm_fences`.
        reuse_fences: the number of transactions of one id that another instance aborted within `reuse_window_ms`.
        reuse_window_ms: the window for `reuse_fences`.
        forecast_days: producer epochs are reported if they will be used up within this many days.
        unbounded_ids: the number of ids of one application, if most of them are used only once.
        application_pattern: a regular expression whose group `application` finds that name in a transactional id.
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
    """Limits what is shown and gated, but not what is replayed. A selection that matches nothing is refused.

    Attributes:
        topics: only these topics. Partitions of other user topics are not read.
        transactional_id: only these transactional ids.
        group: only these consumer groups.
        producer_id: only this producer id.
        since_ms: only findings that end at or after this time.
        until_ms: only findings that begin before this time.
    """

    topics: Patterns | None = None
    transactional_id: Patterns | None = None
    group: Patterns | None = None
    producer_id: Whole | None = None
    since_ms: Time | None = None
    until_ms: Time | None = None

    @model_validator(mode="after")
    def _check_time_order(self) -> Selection:
        since_ms, until_ms = self.since_ms, self.until_ms
        if since_ms is not None and until_ms is not None and since_ms > until_ms:
            raise ValueError("since is later than until, so nothing lies between them")
        return self
