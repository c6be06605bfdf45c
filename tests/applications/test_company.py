"""Five nights of a cluster with 57 correct and 14 faulty groups. `company/README.md` describes the recording."""

import json
from datetime import UTC, datetime
from pathlib import Path
from shutil import unpack_archive

import pytest

from jobs import cli
from pipeline.report.problems import find_problems
from pipeline.run.verdict import rejudge
from schemas import silver
from tests.applications.company.application import DAYS
from tests.applications.company.groups import GROUPS
from tests.applications.company.truth import behaved_as_designed

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.timeout(1200)]
PASSED = 0
FAILED = 1
UNKNOWN = 3
CORRECT = [group for group in GROUPS if group.fault_at is None]
FAULTY = [group for group in GROUPS if group.fault_at is not None]


class Nights:
    def __init__(self, folder):
        self.folder = folder
        self.output = str(folder / "output")
        self.exit_codes = {}
        self.runs = {}
        unpack_archive(Path(__file__).with_name("company") / "nights.tar.xz", folder)
        self.truth = json.loads((folder / "truth.json").read_text())

    def _list_options(self, day):
        now = datetime.fromtimestamp(self.truth["nights"][day - 1]["now_ms"] // 1000 + 1, UTC)
        return [
            "--output", self.output, "--conf", str(self.folder / "audit.yaml"),
            "--run-id", f"night-{day}", "--now", now.isoformat(),
        ]  # fmt: skip

    def audit(self, day):
        """As in an audit by address, the copy has the same path every night."""
        state = self.folder / f"night-{day}"
        copy = state.rename(self.folder / "copy")
        self.exit_codes[day] = cli.run(
            ["--input", str(copy), "--incremental", *self._list_options(day)]
        )
        copy.rename(state)
        self.runs[day] = rejudge.load(self.output, f"night-{day}")

    def gate(self, day, names):
        return cli.run(["gate", "--group", ",".join(names), *self._list_options(day)])

    def list_problems(self, day):
        return find_problems(self.runs[day].summary, self.runs[day].findings)

    def list_accused(self, days):
        """A finding about timeouts has no group, but its application has the group's name."""
        problems = [problem for day in days for problem in self.list_problems(day)]
        return {row.group_id or row.application for problem in problems for row in problem.findings}

    def has_skipped_records(self, day, group):
        """Whether retention has left any of the records that the group did not read."""
        logs = self.runs[day].tables.read(silver.REPLICA).to_pylist()
        starts = {f"{log['topic']}-{log['partition']}": log["log_start_offset"] for log in logs}
        missing = self.truth["groups"][group.name]["missing"]
        return any(last >= starts[name] for name, ranges in missing.items() for _, last in ranges)

    def get_fault_day(self, group):
        return self.truth["groups"][group.name]["fault_day"]


@pytest.fixture(scope="module")
def nights(spark, tmp_path_factory):
    nights = Nights(tmp_path_factory.mktemp("company"))
    for day in DAYS:
        nights.audit(day)
    return nights


def test_the_clients_and_the_cleaner_did_what_was_planned(nights):
    for group in GROUPS:
        assert behaved_as_designed(group, nights.truth["groups"][group.name]), group.name
    for partition in ("__consumer_offsets-0", "__transaction_state-0"):
        offsets = {night["compacted_to"].get(partition) for night in nights.truth["nights"]}
        assert len(offsets) == len(DAYS)


def test_the_cluster_passes_until_the_first_fault(nights):
    assert nights.exit_codes == {1: PASSED, 2: PASSED, 3: FAILED, 4: FAILED, 5: FAILED}


@pytest.mark.parametrize("day", [3, 4, 5])
def test_the_correct_groups_pass_beside_the_faulty_ones(nights, day):
    """A doubt about the whole cluster would make the verdict of this selection unknown."""
    assert nights.gate(day, [group.name for group in CORRECT]) == PASSED


def test_no_problem_lies_outside_the_groups(nights):
    """A selection of groups would hide it."""
    assert nights.list_accused(DAYS) <= {group.name for group in GROUPS}


def test_few_groups_that_skip_nothing_are_ever_listed(nights):
    names = {group.name for group in CORRECT if not group.skips}
    listed = names & nights.list_accused(DAYS)
    assert len(listed) <= len(names) / 10, listed


@pytest.mark.parametrize(
    "group", [row for row in FAULTY if row.declared is not None], ids=lambda row: row.name
)
def test_a_declared_fault_keeps_the_nights_from_passing(nights, group):
    """Without an output, the finding ends when the skipped records leave the log."""
    fault_day = nights.get_fault_day(group)
    can_end = not group.outputs and nights.has_skipped_records(fault_day, group)
    for day in range(fault_day, DAYS.stop):
        if not can_end or nights.has_skipped_records(day, group):
            assert nights.gate(day, [group.name]) in (FAILED, UNKNOWN), day


def test_each_fault_is_listed_in_its_night(nights):
    for group in FAULTY:
        assert group.name in nights.list_accused([nights.get_fault_day(group)])


def test_a_compaction_neither_splits_a_problem_nor_takes_its_count(nights):
    findings = [problem.first for problem in nights.list_problems(4)]
    assert [row.label for row in findings if row.group_id == "fees"] == ["extra_output"]
    repeated_count = nights.truth["groups"]["cashback"]["repeated_count"]
    assert [row.record_count for row in findings if row.group_id == "cashback"] == [repeated_count]


def test_wrong_counts_come_before_other_unproven_problems(nights):
    names = [row.first.group_id for row in nights.list_problems(4) if not row.is_failing]
    assert set(names[:3]) == {"payouts", "customs", "bonus"}


def test_timeouts_that_recur_are_not_new(nights):
    assert [row.is_new for row in nights.list_problems(2) if row.first.application == "tax"] == [
        False
    ]
