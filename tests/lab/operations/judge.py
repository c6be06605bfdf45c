"""Audits the nights of a recording, and holds each against the truth. There is no list of expected findings.

`python -m tests.lab.operations.judge RECORDING OUTPUT` prints the result. It audits only if OUTPUT does not exist.
"""

import io
import json
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import redirect_stdout
from datetime import UTC, datetime
from enum import StrEnum
from pathlib import Path
from unittest import mock

from jobs import cli
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.logs.partitions import find_unchecked_offsets
from pipeline.detect.markers.classes import MISSING, VANISHED
from pipeline.gold.affected_ranges import load_ranges
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import CRITICAL, MAJOR, Finding
from pipeline.model.limits import Limit
from pipeline.report.problems import find_problems
from pipeline.run.verdict import rejudge
from pipeline.storage.tables.run_tables import RunTables
from schemas.gold import CURRENT, Effect
from tests.lab.operations.clients import RELAYS, TOPICS
from tests.lab.operations.damages import DAMAGED_TOPICS
from tests.lab.operations.schedule import HEALTHY_DAYS
from tests.lab.operations.truth import Night, Recording, Sent, holds_record, list_waiting_batches

MAX_HEALTHY_LINES = 20
_APPLICATIONS = [
    {"group": "invoicer", "outputs": "invoices", "outputs_per_input": 1},
    {"group": "counter", "outputs": "counts", "outputs_per_input": 1},
    {"group": "archiver"},
]


class Kind(StrEnum):
    """What a night makes of a damaged record. Only the last is a failure."""

    IN_PROBLEM = "in a problem"
    NOT_CHECKED = "listed as not checked"
    NO_TRACE = "without a trace in any copy"
    MISSED = "missed"


def audit_nights(recording: Recording, output: Path) -> None:
    """Audits with the default settings, and keeps the screen of each night beside the tables."""
    output.mkdir(parents=True)
    conf = output / "audit.yaml"
    conf.write_text(json.dumps({"applications": _APPLICATIONS}))
    for night in recording.nights:
        audit_night(night, output)


def audit_night(night: Night, output: Path, *further_options: str) -> int:
    conf = output / "audit.yaml"
    now = datetime.fromtimestamp(night.ended_ms // 1000 + 1, UTC)
    options = ["--input", str(night.copy), "--output", str(output / "audit"), "--incremental"]
    options += ["--conf", str(conf), "--run-id", night.copy.name, "--now", now.isoformat()]
    with (
        # By default, so short a series would be judged again as a whole in each night.
        mock.patch("pipeline.run.nights.night.OVERLAP_RECORDS", 4),
        redirect_stdout(io.StringIO()) as screen,
    ):
        exit_code = cli.run([*options, *further_options])
    assert exit_code in (0, 1, 3), screen.getvalue()
    (output / f"{night.copy.name}.txt").write_text(screen.getvalue())
    return exit_code


class AuditedNight:
    """The stored result of a night, beside its truth."""

    def __init__(self, recording: Recording, night: Night, output: Path) -> None:
        self.recording, self.night, self.name = recording, night, night.copy.name
        self.damage = recording.find_damage(night)
        self.screen = (output / f"{self.name}.txt").read_text()
        run = rejudge.load(str(output / "audit"), self.name)
        tables = RunTables(str(output / "audit"), self.name)
        self.summary = run.summary
        self.findings = load_ranges(tables, [row for row in run.findings if row.status in CURRENT])
        (copy,) = open_copies(tables, run.summary, run.findings)
        self.unchecked = find_unchecked_offsets(copy, list(copy.partitions.values()))

    def list_violations(self) -> list[str]:
        missed = (record for record in self.damage if self.classify(record) is Kind.MISSED)
        violations = [
            *self._find_false_alarms(),
            *(f"nothing names the {self.damage[record]} record {record}" for record in missed),
            *self._find_inexact_ranges(),
            *self._check_screen(),
        ]
        return [f"{self.name}: {violation}" for violation in violations]

    def classify(self, record: Sent) -> Kind:
        problems = find_problems(self.summary, self.findings)
        if any(self._names(row, record) for problem in problems for row in problem.findings):
            return Kind.IN_PROBLEM
        if not self.recording.has_trace(record, self.night):
            return Kind.NO_TRACE
        # The summary only counts such history. `show` says where it lies.
        limits = self.summary["not_checked"].keys() & {Limit.OLD_MARKERS, Limit.REMOVED_HISTORY}
        offsets = self.unchecked.get(f"{record.topic}-{record.partition}", ())
        return Kind.NOT_CHECKED if limits and record.offset in offsets else Kind.MISSED

    def _names(self, finding: Finding, record: Sent) -> bool:
        """No audit can know the offset of a record that was never copied, so its partition and commit stand for it."""
        if self.recording.was_copied(record, self.night):
            effect = self.damage[record]
            return any(_holds(span, record) and span.effect is effect for span in finding.ranges)
        return (
            finding.is_of(VANISHED, MISSING)
            and (finding.topic, finding.partition) == (record.topic, record.partition)
            and record.acknowledged_ms <= finding.first_timestamp_ms <= record.ended_ms
        )

    def _find_false_alarms(self) -> Iterator[str]:
        """After the damage, this still holds for the topics that have none."""
        damaged_topics = {record.topic for record in self.damage}
        for row in self.findings:
            if row.severity in (CRITICAL, MAJOR) and row.topic not in damaged_topics:
                yield f"false alarm {row.code}/{row.label}: {row.title}"
        verdict = self.summary["verdict"]
        if (verdict == "passed") != (self.night.is_complete and not self.damage):
            yield f"the verdict is {verdict}: {self.summary['could_not_judge']}"

    def _find_inexact_ranges(self) -> Iterator[str]:
        for finding in self.findings:
            for span in finding.ranges:
                if span.is_exact and not self._is_exact(span):
                    yield f"{finding.code}/{finding.label} wrongly calls this exact: {span}"

    def _is_exact(self, span: AffectedRange) -> bool:
        if span.effect is Effect.BLOCKED:
            # An ordinary transaction ends before the consumer looks, so only the copy can tell.
            counts = {
                batch.base_offset: batch.records_count
                for batch in list_waiting_batches(self.night, span.topic, span.partition)
                if span.first_offset <= batch.base_offset <= span.last_offset
            }
            return span.first_offset in counts and span.record_count in (None, sum(counts.values()))
        inside = [
            record
            for record in self.recording.sent
            if _holds(span, record) and record.acknowledged_ms < self.night.ended_ms
        ]
        # After a truncation, a range that is not readable means the former log, and any other the present one.
        is_former = span.is_readable is False
        records = [row for row in inside if holds_record(self.night, row) != is_former]
        effects = {self.damage.get(record) for record in records}
        return effects == {span.effect} and span.record_count in (None, len(records))

    def _check_screen(self) -> Iterator[str]:
        lines = self.screen.splitlines()
        if not self.damage and len(lines) > MAX_HEALTHY_LINES:
            yield f"the screen has {len(lines)} lines:\n{self.screen}"
        blocked = {row.topic for row, effect in self.damage.items() if effect is Effect.BLOCKED}
        places = {
            row.topic: self.screen.find(f"{row.topic}-{row.partition}") for row in self.damage
        }
        shown = (topic for topic, place in places.items() if place >= 0)
        if blocked and min(shown, key=places.get, default=None) not in blocked:
            yield f"the hang of {blocked} does not come first:\n{self.screen}"


def _holds(span: AffectedRange, record: Sent) -> bool:
    is_same_log = (span.topic, span.partition) == (record.topic, record.partition)
    return is_same_log and span.first_offset <= record.offset <= span.last_offset


def check_trial(recording: Recording) -> None:
    """Asserts that the trial did what it is meant to, because otherwise the checks of the audit would mean little."""
    for number, night in enumerate(recording.nights, 1):
        damaged_topics = {record.topic for record in recording.find_damage(night)}
        assert damaged_topics == set(DAMAGED_TOPICS if number > HEALTHY_DAYS else ()), number
    healthy = recording.nights[:HEALTHY_DAYS]
    assert any(night.is_complete for night in healthy)
    last = healthy[-1].partitions
    assert {topic for (topic, _), log in last.items() if log.start > 0} == set(TOPICS), "retention"
    for source, sink in RELAYS.items():
        assert recording.count_received(source) == recording.count_received(sink), sink


def judge_nights(recording: Recording, output: Path) -> list[str]:
    """Prints how many damaged records each night has of each kind, and returns what the audit got wrong."""
    violations = []
    for night in recording.nights:
        audited = AuditedNight(recording, night, output)
        counts = Counter(map(audited.classify, audited.damage))
        kinds = ", ".join(f"{counts[kind]} {kind}" for kind in Kind)
        print(f"{audited.name} {audited.summary['verdict']}. Damaged records: {kinds}")
        violations += audited.list_violations()
    return violations


def main(folder: Path, output: Path) -> str | None:
    recording = Recording(folder)
    check_trial(recording)
    if not output.exists():
        audit_nights(recording, output)
    return "\n".join(judge_nights(recording, output)) or None


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()))
