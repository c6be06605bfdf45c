"""What must hold for the three nights of `tests/lab/connectors`, whether they are live or recorded."""

import json
from collections import Counter

import pytest

from pipeline.storage.tables.run_tables import RunTables
from schemas import delivery, gold
from tests.lab.connectors.guide import CUSTOMERS, LINES, ORDERS, PIPELINES, REFUNDS, REVIEWS, SCANS
from tests.lab.connectors.truth import read_truth

FAULTS = {
    REVIEWS: [{"lost": 6}, {"lost": 8}, {"lost": 8}],
    SCANS: [{"aborted": 4}, {"aborted": 4, "repeated": 10}, {"aborted": 4, "repeated": 10}],
    ORDERS: [{}, {"lost": 4}, {"lost": 2}],
}
"""How many records the scenario has damaged by each night."""
each_pipeline = pytest.mark.parametrize("pipeline", PIPELINES, ids=lambda pipeline: pipeline.name)


class Night:
    """The audit of a night, and its truth."""

    def __init__(self, run, recording):
        self.run = run
        self.truth = {pipeline: read_truth(recording, pipeline) for pipeline in PIPELINES}
        tables = RunTables(run.output, run.run_id)
        self.ranges = tables.read(gold.AFFECTED_RANGE).to_pylist()
        self.deliveries = tables.read(delivery.DELIVERY).to_pylist()
        findings = run.findings.query("severity != 'info' and status != 'resolved'")
        self.alarms = findings.to_dict("records")

    def list_findings(self, pipeline):
        return [row for row in _select(self.alarms, pipeline) if row["code"] == "delivery"]

    def list_places(self, pipeline, finding):
        truth, places = self.truth[pipeline], []
        candidates = truth.faults["aborted"] if finding["class"] == "aborted" else truth.records
        for row in self.ranges:
            if row["finding_id"] == finding["finding_id"]:
                offsets = range(row["first_offset"], row["last_offset"] + 1)
                span = [(row["partition"], offset) for offset in offsets]
                records = {span[0], span[-1]} | set(span).intersection(candidates)
                assert (row["topic"], row["record_count"]) == (pipeline.topic, len(records))
                assert row["is_exact"], row
                places += records
        return places


def _select(rows, pipeline):
    return [row for row in rows if row["group_id"] == pipeline.group]


def _sum_counts(rows, side):
    """Returns the columns `SIDE_NAME_count` by their name."""
    counts = Counter()
    for row in rows:
        for column, count in row.items():
            if column.startswith(f"{side}_") and count:
                counts[column.removeprefix(f"{side}_").removesuffix("_count")] += count
    return counts


class ConnectorChecks:
    """A module derives its tests from this class, and has a fixture `nights`."""

    @each_pipeline
    def test_the_sink_really_has_its_faults(self, nights, pipeline):
        sizes = [
            {effect: len(places) for effect, places in night.truth[pipeline].faults.items()}
            for night in nights
        ]
        assert sizes == FAULTS.get(pipeline, [{}, {}, {}])

    def test_debezium_really_sent_changes_again(self, nights):
        values = [record["value"] for record in nights[1].truth[CUSTOMERS].records.values()]
        changes = [json.loads(value)["payload"] for value in values if value]
        copies = Counter((change["op"], change["source"]["lsn"]) for change in changes)
        assert {op for (op, _), count in copies.items() if count > 1} >= {"c", "u", "d"}

    def test_an_update_really_follows_the_snapshot_with_a_lower_lsn(self, nights):
        values = [record["value"] for record in nights[2].truth[CUSTOMERS].records.values()]
        changes = [json.loads(value)["payload"] for value in values if value]
        *_, snapshot, update = (row for row in changes if row["after"] and row["after"]["id"] == 14)
        assert (snapshot["op"], update["op"]) == ("r", "u")
        assert update["source"]["lsn"] < snapshot["source"]["lsn"]

    @each_pipeline
    def test_the_findings_have_exactly_the_true_records(self, nights, pipeline):
        for night in nights:
            truth, reported, unproven = night.truth[pipeline], {}, set()
            for finding in night.list_findings(pipeline):
                if finding["class"] != "stalled":
                    places = night.list_places(pipeline, finding)
                    reported.setdefault(finding["class"], Counter()).update(places)
                    if finding["certainty"] != "proven":
                        unproven.update(places)
            assert reported == {effect: Counter(places) for effect, places in truth.faults.items()}
            # A delete that is newer than the copy could explain these.
            assert unproven == truth.without_row

    def test_only_the_failed_task_is_stalled(self, nights):
        stalls = [
            [
                (row["group_id"], row["certainty"])
                for row in night.alarms
                if row["class"] == "stalled"
            ]
            for night in nights
        ]
        assert stalls == [[], [(REFUNDS.group, "proven")], [(REFUNDS.group, "proven")]]

    @each_pipeline
    def test_each_record_is_in_its_count(self, nights, pipeline):
        for night in nights:
            rows = _select(night.deliveries, pipeline)
            assert sorted(row["partition"] for row in rows) == [0, 1]
            for row in rows:
                fates = Counter(
                    fate
                    for (partition, _), fate in night.truth[pipeline].fates.items()
                    if partition == row["partition"]
                )
                assert _sum_counts([row], "input") == fates
                assert row["readable_count"] == fates.total()

    @each_pipeline
    def test_each_row_is_in_its_count(self, nights, pipeline):
        for night in nights:
            truth = night.truth[pipeline]
            surplus = sum(len(truth.faults.get(effect, ())) for effect in ("repeated", "aborted"))
            counts = _sum_counts(_select(night.deliveries, pipeline), "output")
            assert counts == Counter(matched=truth.row_count - surplus, surplus=surplus)

    def test_only_the_copy_without_versions_has_unchecked_updates(self, nights):
        for night in nights:
            rows = [row for row in night.deliveries if row["are_updates_checked"] is False]
            assert {row["group_id"] for row in rows} == {LINES.group}

    def test_nothing_else_is_accused_or_in_doubt(self, nights):
        for night in nights:
            assert [row["title"] for row in night.alarms if row["code"] != "delivery"] == []
            assert night.run.summary["doubts"] == []
            assert night.run.exit_code == 1
