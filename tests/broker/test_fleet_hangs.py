"""Audits copies of three running brokers with 15 hangs and their legal twins, and follows the printed advice.

The audits have the default tolerances. The tests that change the cluster come last.
"""

import time
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest
from pyspark.sql import SparkSession

from pipeline.answers.copy_tables import open_copies
from pipeline.answers.logs.partitions import answer_partition
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from tests.broker.conftest import VERSION_PARAMS
from tests.lab.fleet import LAST, Fleet, run_fleet
from tests.lab.lab import Finding, wait_until
from tests.lab.questions import find_commands
from tests.spark.audits import list_findings, run_audit
from tests.support import harness
from tests.support.doubts import list_doubts
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full, pytest.mark.spark]

WAYS = ("doc", "cp", "tar")
SETTLED_S = 35
Place = tuple[str, int, int]


class Outcome(NamedTuple):
    aborts: set[Place]
    doubts: str


@pytest.fixture(scope="module", params=VERSION_PARAMS, ids=lambda version: f"kafka-{version}")
def fleet(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Fleet]:
    with run_fleet(request.param, tmp_path_factory.mktemp("fleet") / "lab") as running:
        assert len(running.hangs) == 15
        yield running


@pytest.fixture(scope="module")
def starts(fleet: Fleet) -> dict[str, int | None]:
    """Copies twice in each way, into `WAY/1` and `WAY/2`. Only the documented way notes when it began."""
    noted = {}
    for number in (1, 2):
        time.sleep(SETTLED_S)
        for way in WAYS:
            started_ms = fleet.copy(fleet.cluster.folder / way / str(number), way)
            noted[f"{way}/{number}"] = noted[way] = started_ms if way == "doc" else None
    return noted


def audit(fleet: Fleet, name: str, started_ms: int | None) -> harness.Audit:
    return harness.read(fleet.cluster.folder / name, Config(copy_started_ms=started_ms))


def select_aborts(findings: list[Finding]) -> dict[Place, Finding]:
    return {
        (row["topic"], row["partition"], row["first_offset"]): row
        for row in findings
        if " abort --topic " in row["advice"]
    }


def list_hangs(fleet: Fleet) -> set[Place]:
    return {hang.place for hang in fleet.hangs.values()}


@pytest.fixture(scope="module")
def outcomes(fleet: Fleet, starts: dict[str, int | None]) -> dict[str, Outcome]:
    """Audits the first copy of each way, and both of its copies together."""

    def judge(name: str) -> Outcome:
        result = audit(fleet, name, starts[name])
        return Outcome(set(select_aborts(result.findings)), " ".join(list_doubts(result)))

    names = [*WAYS, *(f"{way}/1" for way in WAYS)]
    return dict(zip(names, map_together(judge, names), strict=True))


@pytest.mark.parametrize("way", WAYS)
def test_one_copy_finds_or_names_each_hang(
    fleet: Fleet, outcomes: dict[str, Outcome], way: str
) -> None:
    aborts, doubts = outcomes[f"{way}/1"]
    assert aborts <= list_hangs(fleet)
    for place in list_hangs(fleet) - aborts:
        assert "{}-{}@{}".format(*place) in doubts
    for twin in fleet.legal.values():
        assert "{}-{}@{}".format(*twin.place) not in doubts


@pytest.mark.parametrize("way", WAYS)
def test_two_copies_find_all(fleet: Fleet, outcomes: dict[str, Outcome], way: str) -> None:
    assert outcomes[way].aborts == list_hangs(fleet)


def test_the_advice_of_two_plain_copies_frees_every_consumer(
    fleet: Fleet, spark: SparkSession, tmp_path: Path
) -> None:
    def copy_after(moment: float, name: str) -> tuple[Path, float]:
        time.sleep(max(moment + SETTLED_S - time.monotonic(), 0))
        fleet.copy(fleet.cluster.folder / name, "cp")
        return fleet.cluster.folder / name, time.monotonic()

    logs, copied_at = copy_after(fleet.planted_at, "first")
    first = run_audit(spark, logs, tmp_path)
    assert first.exit_code != 0
    (copy,) = open_copies(RunTables(str(tmp_path), first.run_id), first.summary, first.findings)
    for topic, partition, _ in list_hangs(fleet):
        assert next(answer_partition(copy, copy.partitions[topic, partition]))[0] == "BLOCKED"

    second = run_audit(spark, copy_after(copied_at, "second")[0], tmp_path)
    aborts = select_aborts(list_findings(second))
    assert (second.exit_code, set(aborts)) == (1, list_hangs(fleet))
    ends = {place[:2]: fleet.ask.fetch_ends(*place[:2]) for place in aborts}
    assert all(end.read_committed < end.read_uncommitted for end in ends.values())
    run_check = cache(fleet.ask.run_line)
    for (topic, partition, _), finding in aborts.items():
        *saves, check, abort = find_commands(finding["advice"])
        assert len(saves) == (finding["record_outcome"] == "unknown")
        if " blocked " in check:
            assert abort.partition(" abort ")[2] in run_check(check)
        elif topic == "expired":
            with pytest.raises(AssertionError, match="could not be found"):
                run_check(check)
        else:
            assert f"{topic}-{partition}" not in run_check(check)
        fleet.ask.run_line(abort)
    wait_until(
        lambda: all(
            fleet.ask.fetch_ends(*key).read_committed >= end.read_uncommitted
            for key, end in ends.items()
        )
    )


def test_a_stopped_follower_gets_no_legal_transaction_aborted(fleet: Fleet) -> None:
    """The copy lacks broker 2, which leads the coordinators. Meanwhile an operator tears another transaction."""
    torn = fleet.legal["legal-busy"]
    fleet.ask.abort(*torn.place)
    fleet.commit(torn.producer)

    def is_followed_by_last(nodes: list[int]) -> bool:
        return set(nodes) == {2, LAST}

    known = fleet.start_producer("settle", lambda nodes: list(nodes) == [2, LAST])
    fleet.cluster.brokers[-1].stop()
    fleet.routed.forget()
    fleet.begin_legal("known", known, "legal-follower")
    fleet.begin_legal("new", fleet.start_producer("fresh", is_followed_by_last), "legal-follower")
    time.sleep(SETTLED_S)
    folder = fleet.cluster.folder / "stopped"
    started_ms = fleet.copy(folder)
    findings = audit(fleet, "stopped", started_ms).findings
    assert [row["topic"] for row in findings if row["class"] == "torn"] == [torn.topic]

    (folder / "broker-2").rename(folder.with_name("left-out"))
    result = audit(fleet, "stopped", started_ms)
    assert set(select_aborts(result.findings)) <= list_hangs(fleet)
    for name in ("known", "new"):
        assert "{}-{}@{}".format(*fleet.legal[name].place) in " ".join(list_doubts(result))
