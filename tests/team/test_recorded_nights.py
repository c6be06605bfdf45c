"""A team's three nights on a real broker with ACLs, which `tests.lab.team.record` describes."""

import json
import shutil
from collections import defaultdict
from pathlib import Path
from shutil import unpack_archive
from typing import NamedTuple

import pytest

import kafka_transaction_audit as kta
from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from pipeline.run.topic_scope import ASK_ADMINISTRATOR
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from schemas.delivery import DELIVERY, DELIVERY_RANGE
from tests.applications.by_id.pipelines.simulated_pipelines import check_counts
from tests.lab.team import record
from tests.lab.team.applications import ORDERS
from tests.lab.team.record import LONG_DELAY_S, RELAYS, SHORT_DELAY_S, SINKS, STREAMS

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]
FAULTY = {STREAMS[1], RELAYS[1], SINKS[1]}


class Night(NamedTuple):
    """`offsets` has the partitions and offsets of the input, by effect and group."""

    run: kta.Run
    facts: dict
    offsets: dict

    def predict_losses(self):
        return dict.fromkeys(FAULTY, frozenset(map(tuple, self.facts["dropped"])))

    def list_alarms(self):
        rows = self.run.findings.query("severity != 'info' and certainty == 'proven'").fillna(
            {"group_id": ""}
        )
        return {(row.code, row.group_id or row.topic) for row in rows.itertuples()}


@pytest.fixture
def recording(tmp_path):
    unpack_archive(Path(__file__).with_name("three-nights.tar.xz"), tmp_path)
    return tmp_path


def audit_night(spark, folder, number, user, delay_s, output=None):
    night = folder / f"night-{number}"
    shutil.rmtree(folder / "tables", ignore_errors=True)
    shutil.copytree(night / "tables", folder / "tables")
    run = kta.audit(
        night / user,
        output=folder / (output or f"{user}-{delay_s}"),
        settings={"applications": record.declare_pipelines(folder / "tables", delay_s)},
        incremental=True,
        spark=spark,
    )
    print(run)
    tables = RunTables(run.output, run.run_id)
    for row in tables.read(DELIVERY).to_pylist():
        check_counts(row)
    offsets = defaultdict(lambda: defaultdict(set))
    for row in tables.read(DELIVERY_RANGE, only={"topic": [ORDERS]}).to_pylist():
        for offset in range(row["first_offset"], row["last_offset"] + 1):
            offsets[row["effect"]][row["group_id"]].add((row["partition"], offset))
    return Night(run, json.loads((night / "facts.json").read_text()), offsets)


def audit_nights(spark, folder, user, delay_s):
    return [audit_night(spark, folder, number, user, delay_s) for number in (1, 2, 3)]


def check_one_night_later(spark, folder):
    first, second, third = nights = audit_nights(spark, folder, "team", LONG_DELAY_S)
    assert [night.run.exit_code for night in nights] == [3, 1, 1]
    assert [night.offsets["lost"] for night in nights] == [
        {},
        first.predict_losses(),
        second.predict_losses(),
    ]
    for night, groups in zip(nights, (FAULTY, FAULTY, ()), strict=True):
        doubts = {(doubt.kind, doubt.group_id) for doubt in read_doubts(night.run.summary)}
        assert doubts == {(DoubtKind.UNCOUNTED_APPLICATION, group) for group in groups}
        assert len(night.offsets["repeated"].get(RELAYS[1], ())) == night.facts["repeated_count"]
        assert set(night.run.findings.group_id.dropna()) <= FAULTY
    losses = {("delivery", group) for group in FAULTY}
    hang = {("hanging_transaction", record.REFUNDS), ("lso_pinned", record.REFUNDS)}
    assert [night.list_alarms() for night in nights] == [set(), losses, losses | hang]
    assert third.run.summary["night"]["continued_from"] == second.run.run_id
    return nights


def check_like_administrator(spark, folder):
    of_team = audit_nights(spark, folder, "team", SHORT_DELAY_S)
    of_administrator = audit_nights(spark, folder, "administrator", SHORT_DELAY_S)
    for night, control in zip(of_team, of_administrator, strict=True):
        assert night.offsets == control.offsets
        assert night.offsets["lost"] == night.predict_losses()
        assert night.list_alarms() <= control.list_alarms()
        assert night.run.summary["doubts"] == []
    assert [night.facts["blocked"] for night in of_team] == ["passed", "passed", "failed"]


def test_young_positions_give_a_doubt_and_then_the_offsets(spark, recording):
    first, *_, run = (night.run for night in check_one_night_later(spark, recording))
    assert run.summary["audit_scope"] == "topics"
    assert {topic.split("-")[0] for topic in run.summary["scope_topics"]} == {"shop"}
    assert "coordinators" in repr(run).splitlines()[0]
    (advice,) = run.findings.query("code == 'hanging_transaction'").advice
    assert advice.startswith(ASK_ADMINISTRATOR)
    assert ORDERS in repr(run.application(SINKS[0]))
    assert "KAFKA-17507" in repr(first)
    assert "DescribeConfigs" not in repr(run)
    assert 'scope="topics"} 1' in Path(run.report).with_name("metrics.prom").read_text()
    assert RunTables(run.output, run.run_id).read(gold.RUN)["audit_scope"].to_pylist() == ["topics"]


@pytest.mark.full
def test_a_short_delay_gives_the_offsets_of_an_administrator(spark, recording):
    check_like_administrator(spark, recording)


@pytest.mark.full
def test_a_narrower_run_ends_no_finding(spark, recording):
    wide = audit_night(spark, recording, 3, "administrator", SHORT_DELAY_S, "shared")
    narrow = audit_night(spark, recording, 3, "team", SHORT_DELAY_S, "shared")
    statuses = narrow.run.findings.set_index("finding_id").status
    serious = wide.run.findings.query("severity != 'info'")
    assert "write_outside_transaction" in set(serious.code)
    assert set(statuses[serious.finding_id]) <= {"open", "not_seen"}


@pytest.mark.full
@pytest.mark.broker
def test_a_new_recording(spark, tmp_path):
    record.record(tmp_path)
    check_one_night_later(spark, tmp_path)
    check_like_administrator(spark, tmp_path)
