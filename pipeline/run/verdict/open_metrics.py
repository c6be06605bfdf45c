"""`metrics.prom`: the gauges of a run. Without sample timestamps, OpenMetrics is also what node_exporter reads."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import NamedTuple, get_args

from pipeline.answers.copy_tables import CopyTables, open_copies
from pipeline.answers.producers.transactions import find_open_since
from pipeline.model.errors import LostTable
from pipeline.model.finding import Finding
from pipeline.model.summary import Summary, find_copy_time_ms, get_scope
from pipeline.model.text import sanitise
from pipeline.model.verdict import AuditScope, Verdict
from pipeline.report.applications.read import Applications, read_applications
from pipeline.report.applications.view import ApplicationView, State
from pipeline.storage.tables.run_tables import RunTables
from schemas.codes import INTERNAL_TOPICS
from schemas.gold import CURRENT, SEVERITIES

FILE_NAME = "metrics.prom"
_Samples = Mapping[tuple[str, ...], int | None]


class Gauge(NamedTuple):
    """A value, or one for each combination of the values of `labels`. None is unknown, and gives no sample."""

    name: str
    meaning: str
    value: float | _Samples | None
    labels: tuple[str, ...] = ()


def format_metrics(
    tables: RunTables,
    summary: Summary,
    findings: Sequence[Finding] = (),
    applications: Applications | None = None,
) -> str:
    """Returns the text of the file, from the run's summary, its judged findings and its tables.

    A caller that has the `applications` of all judged findings passes them on.
    """
    gauges = _list_gauges(tables, summary, findings, applications)
    return format_gauges(gauges, {"cluster_id": str(summary["cluster_id"])})


def format_gauges(gauges: Iterable[Gauge], shared_labels: Mapping[str, str]) -> str:
    lines = []
    escape = cache(_escape_label)  # Most values come in many samples.
    shared_values = tuple(map(escape, shared_labels.values()))
    for gauge in gauges:
        name = f"kafka_transaction_audit_{gauge.name}"
        lines += [f"# HELP {name} {gauge.meaning}", f"# TYPE {name} gauge"]
        values = gauge.value.items() if isinstance(gauge.value, Mapping) else [((), gauge.value)]
        form = ",".join(f'{label}="%s"' for label in (*shared_labels, *gauge.labels))
        samples = {
            form % (*shared_values, *map(escape, key)): value
            for key, value in values
            if value is not None
        }
        lines += [f"{name}{{{labels}}} {value}" for labels, value in samples.items()]
    return "\n".join([*lines, "# EOF\n"])


def _escape_label(value: str) -> str:
    return sanitise(value).replace("\\", "\\\\").replace('"', '\\"')


def _list_gauges(
    tables: RunTables,
    summary: Summary,
    findings: Sequence[Finding],
    applications: Applications | None,
) -> Iterator[Gauge]:
    verdicts: _Samples = {
        (verdict.value,): int(verdict == summary["verdict"]) for verdict in Verdict
    }
    yield Gauge(
        "verdict", "1 for the verdict of the run, 0 for the others.", verdicts, ("verdict",)
    )
    scopes: _Samples = {
        (scope,): int(scope == get_scope(summary)) for scope in get_args(AuditScope)
    }
    yield Gauge(
        "scope", "1 for what the verdict covers, 0 for the other scope.", scopes, ("scope",)
    )
    now_ms = summary["timing"].get("now_ms")
    end_ms = find_copy_time_ms(summary["coverage"])
    yield Gauge("run_timestamp_seconds", "When the audit ran.", _measure_seconds(0, now_ms))
    yield Gauge(
        "copy_age_seconds",
        "From the fetch, or else from the newest broker time in the copy, to the audit.",
        _measure_seconds(end_ms, now_ms),
    )
    if not summary["coverage"]["replicas"]:
        return
    counts: _Samples = {
        (name,): summary["counts"]["by_severity"].get(name, 0) for name in SEVERITIES
    }
    yield Gauge("findings", "New and open findings that are not suppressed.", counts, ("severity",))
    yield Gauge(
        "unproven_findings",
        "Findings about applications, above info, that are not proven and do not fail the run.",
        summary["gate"].get("unproven"),
    )
    # Like the verdict, the gauges do not follow what `report` was asked to show.
    views, _ = applications or read_applications(tables, {**summary, "shown": {}}, findings)
    yield from _list_application_gauges(views) if views else ()
    if any(view.deliveries for view in views):
        yield from _list_delivery_gauges(views)
    try:
        for newest in open_copies(tables, summary, ())[:1]:
            yield from _list_blocking_gauges(newest)
    except LostTable:
        return  # What is unknown has no sample. The command names the lost table.


def _list_application_gauges(views: Sequence[ApplicationView]) -> Iterator[Gauge]:
    findings = Counter(
        (view.group_id, finding.severity, finding.certainty)
        for view in views
        for finding in view.findings
        if finding.status in CURRENT
    )
    states = {view.group_id: view.state for view in views}
    all_states = list(State)
    yield Gauge(
        "application_state",
        "1 for the state of an application: proven, unproven, blocked, unchecked or no_finding. 0 for the others.",
        {(name, state): int(own is state) for name, own in states.items() for state in all_states},
        ("group_id", "state"),
    )
    yield Gauge(
        "application_findings",
        "New and open findings of an application that are not suppressed.",
        dict(findings.items()),
        ("group_id", "severity", "certainty"),
    )
    yield Gauge(
        "application_unchecked",
        "Reasons why an application was not checked completely.",
        {(view.group_id,): len(view.unchecked) for view in views},
        ("group_id",),
    )
    yield from _list_flow_gauges(views)
    yield from _list_store_gauges(views)


def _list_flow_gauges(views: Sequence[ApplicationView]) -> Iterator[Gauge]:
    flows = {
        (view.group_id, "input" if flow.is_input else "output", flow.topic): flow
        for view in views
        for flow in (*view.inputs, *view.outputs)
        if not flow.is_only_declared
    }
    yield Gauge(
        "application_records",
        "Committed records in the copy that it wrote, or consumed after its first commits.",
        {key: flow.record_count for key, flow in flows.items()},
        ("group_id", "role", "topic"),
    )
    yield Gauge(
        "application_records_exact",
        "1 if application_records is all that it wrote or consumed in the copy, 0 if the true number may differ.",
        {key: int(flow.is_certain and not flow.initial_count) for key, flow in flows.items()},
        ("group_id", "role", "topic"),
    )
    yield Gauge(
        "application_lag_records",
        "Readable records after its committed offsets. Markers and aborted records do not count.",
        {(view.group_id, flow.topic): flow.lag_count for view in views for flow in view.inputs},
        ("group_id", "topic"),
    )


def _list_store_gauges(views: Sequence[ApplicationView]) -> Iterator[Gauge]:
    stores = {(view.group_id, store.name): store for view in views for store in view.stores}
    yield Gauge(
        "application_restore_bytes",
        "Bytes of the changelog that all tasks together read to restore a store from nothing.",
        {key: store.restore_bytes for key, store in stores.items()},
        ("group_id", "store"),
    )
    yield Gauge(
        "application_local_stores",
        "Stores of tasks in the state directories, by the result of their check.",
        {
            (*key, status): count
            for key, store in stores.items()
            for status, count in sorted(store.status_counts.items())
        },
        ("group_id", "store", "status"),
    )


def _list_delivery_gauges(views: Sequence[ApplicationView]) -> Iterator[Gauge]:
    pipelines = {
        (view.group_id, delivery.output): delivery.latest
        for view in views
        for delivery in view.deliveries
    }
    yield Gauge(
        "application_delivery_records",
        "Records of a pipeline by their outcome. A pipeline that was only partly checked has no sample of 0.",
        {
            (*key, outcome): count
            for key, totals in pipelines.items()
            for outcome, count in totals.counts.items()
            if count or totals.is_complete
        },
        ("group_id", "output", "outcome"),
    )
    yield Gauge(
        "application_delivery_checked",
        "1 if every partition of a pipeline was compared with its output, otherwise 0.",
        {key: int(totals.is_complete) for key, totals in pipelines.items()},
        ("group_id", "output"),
    )


def _list_blocking_gauges(newest: CopyTables) -> Iterator[Gauge]:
    if newest.blockers or any(topic not in INTERNAL_TOPICS for topic, _ in newest.partitions):
        yield Gauge(
            "blocked_partitions",
            "Partitions with an open transaction at the end of the copy.",
            len(newest.blockers),
        )
        yield Gauge(
            "oldest_open_transaction_seconds",
            "How long the oldest transaction was open at the end of the copy, at least.",
            _measure_oldest_transaction(newest),
        )


def _measure_oldest_transaction(copy: CopyTables) -> float | None:
    starts = (find_open_since(copy, row) for row in copy.iterate_open_transactions())
    if not copy.blockers:
        return 0
    return _measure_seconds(min((ms for ms in starts if ms is not None), default=None), copy.end_ms)


def _measure_seconds(start_ms: int | None, end_ms: int | None) -> float | None:
    return None if start_ms is None or end_ms is None else max(end_ms - start_ms, 0) / 1000
