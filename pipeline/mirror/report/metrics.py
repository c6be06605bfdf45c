"""`metrics.prom` of a run of `mirror`. Its gauges have other names than an audit's, so one exporter can serve both."""

from collections import Counter
from collections.abc import Iterator

from pipeline.mirror.stored_runs import StoredMirrorRun
from pipeline.model.verdict import Verdict
from pipeline.run.verdict.open_metrics import Gauge, format_gauges
from schemas.gold import CURRENT, SEVERITIES

_OUTCOMES = ("mirrored", "lag", "lost", "repeated", "aborted")


def format_mirror_metrics(run: StoredMirrorRun) -> str:
    summary = run.summary
    labels = {
        "cluster_id": summary["source"]["cluster_id"],
        "target_cluster_id": summary["target"]["cluster_id"],
    }
    return format_gauges(_list_gauges(run), labels)


def _list_gauges(run: StoredMirrorRun) -> Iterator[Gauge]:
    summary = run.summary
    yield Gauge(
        "mirror_verdict",
        "1 for the verdict of the run, 0 for the others.",
        {(verdict.value,): int(verdict == summary["verdict"]) for verdict in Verdict},
        ("verdict",),
    )
    yield Gauge(
        "mirror_run_timestamp_seconds", "When the comparison ran.", summary["now_ms"] / 1000
    )
    severities = Counter(finding.severity for finding in run.findings if finding.status in CURRENT)
    yield Gauge(
        "mirror_findings",
        "New and open findings that are not suppressed.",
        {(name,): severities[name] for name in SEVERITIES},
        ("severity",),
    )
    yield Gauge(
        "mirror_records",
        "Records of a topic by their outcome. A topic that was only partly compared has no sample of 0.",
        {
            (topic["topic"], topic["target_topic"], outcome): count
            for topic in summary["topics"]
            for outcome in _OUTCOMES
            if (count := topic["counts"][f"{outcome}_count"]) or topic["is_complete"]
        },
        ("topic", "target_topic", "outcome"),
    )
    yield Gauge(
        "mirror_group_resumable",
        "1 if a group has a resume file that is not partial, otherwise 0.",
        {
            (group["group_id"],): int(bool(group["file"]) and not group["unmirrored_topics"])
            for group in summary["groups"]
        },
        ("group_id",),
    )
