"""Thirteen nights of real brokers, with mishaps between them. `tests/lab/mishaps.py` records them, with the truth.

`mishaps.tar.xz` is the recording of seed 18. A second test records a new series, by default with a random seed.
"""

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from shutil import unpack_archive
from typing import NamedTuple
from unittest import mock

import pytest

from jobs import cli
from pipeline.model.finding import Finding
from pipeline.model.installation import ROOT
from pipeline.model.summary import Summary
from pipeline.run.verdict import rejudge
from schemas import gold
from tests.lab.lab import AUDIT_SETTINGS, SETTLED_S
from tests.lab.mishaps import BILLING, FAULT_NIGHT, LATE_TOPIC, LONE_TOPICS, Mishap, Night, record

pytestmark = [pytest.mark.spark, pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(2400)]
OTHER_TOPICS = ("receipts", f"{BILLING}-in", f"{BILLING}-out")
KILL_POINTS = ("after silver.producer_state", "after gold.finding", "before gold.run")
ENDING_WITH_THE_HANG = ("hanging_transaction", "lso_pinned", "marker_audit")


class Audited(NamedTuple):
    night: Night
    summary: Summary
    findings: list[Finding]

    @property
    def alarms(self) -> list[Finding]:
        """A transaction that waits for a stopping broker really is slow."""
        current = (row for row in self.findings if row.status in gold.CURRENT)
        return [row for row in current if row.severity != "info" and row.code != "slow_transaction"]

    def could_read(self, topic: str | None) -> bool:
        if self.night.mishap == Mishap.OTHER_TOPICS:
            return topic in OTHER_TOPICS
        if self.night.mishap == Mishap.BROKER_DOWN:
            return topic not in LONE_TOPICS
        return self.night.mishap != Mishap.EMPTY_INPUT


def audit_series(recording: Path, folder: Path) -> Iterator[Audited]:
    """Audits all nights into one output. Nobody repeats a night that is killed."""
    copy, output, conf = folder / "copy", str(folder / "output"), folder / "audit.yaml"
    declared = {"group": BILLING, "outputs": f"{BILLING}-out", "outputs_per_input": 1}
    settings = {**AUDIT_SETTINGS, "applications": [declared], "race_window_ms": 250}
    for night in (Night(**row) for row in json.loads((recording / "nights.json").read_text())):
        run_id = f"night-{night.number}"
        shutil.rmtree(copy, ignore_errors=True)
        if night.mishap == Mishap.EMPTY_INPUT:
            copy.mkdir()
        else:
            shutil.copytree(recording / run_id, copy)
        if night.mishap == Mishap.CHANGED_SETTING:
            settings["race_window_ms"] += 1
        conf.write_text(json.dumps(settings))
        options = [
            "--input",
            str(copy),
            "--output",
            output,
            "--conf",
            str(conf),
            "--run-id",
            run_id,
        ]
        options += ["--now", datetime.fromtimestamp(night.now_ms // 1000 + 1, UTC).isoformat()]
        options += {
            Mishap.FULL_AUDIT: [],
            Mishap.READ_ALL: ["--incremental", "--read-all"],
            Mishap.OTHER_TOPICS: ["--incremental", "--topics", ",".join(OTHER_TOPICS)],
        }.get(night.mishap, ["--incremental"])
        if night.mishap == Mishap.KILL:
            kill_audit(KILL_POINTS[night.number % len(KILL_POINTS)], options)
            continue
        # By default, so short a series would be judged again as a whole in each night.
        with mock.patch.multiple(
            "pipeline.run.nights.night", OVERLAP_RECORDS=4, MIN_OVERLAP_MS=int(SETTLED_S * 1000)
        ):
            assert cli.run(options) in (0, 1, 3), night
        run = rejudge.load(output, run_id)
        yield Audited(night, run.summary, run.findings)


def kill_audit(point: str, options: list[str]) -> None:
    killed = subprocess.run(
        [sys.executable, "-m", "tests.reliability.one_run", point, *options],
        cwd=ROOT, start_new_session=True, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert killed.returncode == -signal.SIGKILL, killed.stderr


def list_lost_offsets(night: Night, topic: str) -> set[int]:
    """Returns the committed offsets that the consumer has passed without getting them."""
    missing = set(night.committed[topic]) - set(night.consumed[topic])
    return {offset for offset in missing if offset < night.blocked_at.get(topic, sys.maxsize)}


def find_forgotten(audited: Audited, earlier: list[Audited]) -> Iterator[str]:
    """No night knows less than the nights before it. In this series, only a hang can end."""
    proven = {
        row.finding_id: row for run in earlier for row in run.alarms if row.certainty == "proven"
    }
    tonight = {row.finding_id: row for row in audited.findings}
    for old in proven.values():
        is_unblocked = old.topic not in audited.night.blocked_at
        if is_unblocked and old.code in ENDING_WITH_THE_HANG and old.label != "torn":
            continue
        new, name = tonight.get(old.finding_id), f"{old.code}/{old.label} in {old.topic}"
        statuses = ("open",) if audited.could_read(old.topic) else ("open", "not_seen")
        if new is None or new.status not in statuses:
            yield f"{name} is {new.status if new else 'gone'}"
        elif (new.certainty, new.record_outcome) != (old.certainty, old.record_outcome):
            yield f"{name} is {new.certainty} and {new.record_outcome}"
        elif gold.SEVERITIES.index(new.severity) > gold.SEVERITIES.index(old.severity):
            yield f"{name} is only {new.severity}"


def find_untruths(audited: Audited) -> Iterator[str]:
    """The findings are what the consumer saw. Without this, an audit that knows nothing would forget nothing."""
    night = audited.night
    for topic in filter(audited.could_read, night.committed):
        alarms = [row for row in audited.alarms if row.topic == topic]
        hangs = {
            row.first_offset: row.record_outcome
            for row in alarms
            if row.code == "hanging_transaction"
        }
        offset = night.blocked_at.get(topic)
        outcome = "committed" if offset in night.committed[topic] else "not_committed"
        if hangs != ({} if offset is None else {offset: outcome}):
            yield f"{topic} is blocked at {offset}, but its hangs are {hangs}"
        lost = list_lost_offsets(night, topic)
        if bool(lost) != any(row.label == "torn" and row.severity == "critical" for row in alarms):
            yield f"{topic} has lost {lost}, but has the findings {[row.label for row in alarms]}"
        hang_statuses = {
            row.status
            for row in audited.findings
            if (row.topic, row.code) == (topic, "hanging_transaction")
        }
        if lost and "resolved" in hang_statuses:
            yield f"{topic} has lost {lost}, but its hang is resolved"
    unbilled = sum(row.record_count for row in audited.alarms if row.label == "missing_output")
    if audited.could_read(f"{BILLING}-out") and unbilled != night.unbilled_count:
        yield f"{BILLING} has lost {night.unbilled_count}, but the findings say {unbilled}"


def find_harmful_steps(audited: Audited) -> Iterator[str]:
    """No printed step loses a committed record. The only records that may be aborted are those of the late write."""
    for finding in audited.findings:
        for _, command in finding.advice.to_pieces():
            words = shlex.split(command or "")
            if "abort" in words:
                topic, offset = (
                    words[words.index(name) + 1] for name in ("--topic", "--start-offset")
                )
                if topic != LATE_TOPIC or int(offset) in audited.night.committed[topic]:
                    yield command
            elif {"kafka-delete-records.sh", "--delete", "--to-latest", "rm"} & set(words):
                yield command


def find_false_alarms(audited: Audited) -> Iterator[str]:
    """A healthy cluster passes whenever it could be read. After the faults, that holds for its healthy parts."""
    night, summary = audited.night, audited.summary
    is_healthy = night.number < FAULT_NIGHT
    is_partly_offline = night.mishap == Mishap.BROKER_DOWN and not is_healthy
    if night.mishap == Mishap.EMPTY_INPUT or is_partly_offline:
        if summary["verdict"] == "passed":
            yield "it passed, although it could not read the cluster"
    else:
        yield from summary["could_not_judge"]
        if summary["verdict"] != ("passed" if is_healthy else "failed"):
            yield f"the verdict is {summary['verdict']}"
    faulty = {
        topic
        for topic in night.committed
        if topic in (LATE_TOPIC, *night.blocked_at) or list_lost_offsets(night, topic)
    }
    for row in audited.alarms:
        if row.topic not in faulty and row.label != "missing_output":
            yield f"false alarm {row.code}/{row.label}: {row.title}"


def list_violations(series: list[Audited]) -> list[str]:
    return [
        f"night {audited.night.number} ({audited.night.mishap}): {violation}"
        for index, audited in enumerate(series)
        for violation in (
            *find_forgotten(audited, series[:index]),
            *find_untruths(audited),
            *find_harmful_steps(audited),
            *find_false_alarms(audited),
        )
    ]


def check_recording(recording: Path, folder: Path) -> None:
    series = list(audit_series(recording, folder))
    first = next(run.night for run in series if run.night.number == FAULT_NIGHT)
    assert (set(first.blocked_at), first.unbilled_count) == ({*LONE_TOPICS, LATE_TOPIC}, 1)
    last = series[-1].night
    assert [name for name in last.committed if last.consumed[name] != last.committed[name]] == [
        "refunds"
    ]
    violations = list_violations(series)
    assert not violations, "\n".join(violations)


@pytest.mark.usefixtures("spark")
def test_the_stored_series(tmp_path: Path) -> None:
    unpack_archive(Path(__file__).with_name("mishaps.tar.xz"), tmp_path / "recording")
    check_recording(tmp_path / "recording", tmp_path)


@pytest.mark.broker
@pytest.mark.usefixtures("spark")
def test_a_new_series(tmp_path: Path) -> None:
    seed = int(os.environ.get("BROKER_NIGHTS_SEED") or 1)
    print(f"BROKER_NIGHTS_SEED={seed}")
    check_recording(record(seed, tmp_path), tmp_path)
