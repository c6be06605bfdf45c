"""What users are told about the ranges of ids that repeat, also about those that earlier releases stored."""

import random
from dataclasses import replace

import pytest

from pipeline.applications.by_id.report.candidates import UNRELIABLE, select_covered
from pipeline.gold.affected_ranges import label_ranges
from pipeline.gold.proofs.renewal import add_extent
from pipeline.model.affected_range import AffectedRange, RangeKind
from pipeline.model.finding import Finding
from pipeline.repair.stored_run import HOLDS_CANDIDATES, keep_readable
from pipeline.report.range_text import format_range
from schemas.gold import Effect
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night, Pipeline
from tests.applications.simulated import Broker
from tests.support.stored_output import make_finding


def span(first, last, count=None, *, is_exact=False, partition=0):
    return AffectedRange("in", partition, first, last, Effect.LOST, count, is_exact)


@pytest.mark.parametrize(
    ("stored", "columns", "kind"),
    [
        (span(1, 2), {}, RangeKind.CANDIDATE),
        (span(1, 2, 2), {}, RangeKind.UNRELIABLE),
        (span(1, 2, 2, is_exact=True), {}, None),
        (span(1, 9, 2), {}, None),
        (span(1, 2, 2), {"code": "consumer_history"}, None),
        (span(1, 2, 2), {"open_assumptions": ["skipped_records_need_rows"]}, None),
    ],
)
def test_only_a_stored_stand_in_is_unreliable(stored, columns, kind):
    finding = label_ranges(make_finding(**{"code": "delivery"} | columns), [stored])
    finding = label_ranges(finding, finding.ranges)
    assert finding.ranges[0].kind is kind
    assert (kind or "exact") in format_range(finding.ranges[0])
    assert str(finding.advice).count(UNRELIABLE) == (kind is RangeKind.UNRELIABLE)


def test_a_range_stays_unreliable_when_retention_divides_it():
    finding = label_ranges(make_finding(code="delivery"), [span(1, 4, 4)])
    (part,) = finding.ranges[0].cut(3, 9)
    stored = AffectedRange.from_row(part.to_row())
    assert label_ranges(finding, [stored]).ranges[0].kind is RangeKind.UNRELIABLE


def test_the_candidates_of_other_ids_do_not_cover_a_stand_in():
    stand_ins = [span(0, 0, 1), span(4, 4, 1), span(9, 9, 1), span(4, 4, 1, partition=2)]
    assert select_covered(stand_ins, [span(0, 9, partition=1), span(3, 5)]) == {stand_ins[1]}


def test_more_candidates_are_not_more_damage():
    def describe(count, *ranges):
        return Finding(
            label="lost", title="", explanation="", ranges=ranges, record_count=count, extent=count
        )

    earlier = describe(1, span(1, 2))
    assert add_extent(describe(1, span(1, 5)), earlier) == 1
    assert add_extent(describe(2, span(1, 5)), earlier) == 2


@pytest.mark.full
@pytest.mark.parametrize("knows_count", [True, False])
def test_a_partition_is_added_only_if_a_run_knew_that_it_did_not_exist(
    spark, tmp_path, knows_count
):
    broker = Broker(random.Random(0))
    broker.has_metadata_log = knows_count
    relay = Pipeline(broker, "relay", "plain").run()

    def audit():
        broker.now_ms += 2 * MAX_DELAY_MS
        return Night(spark, tmp_path, [relay])

    audit()
    broker.has_metadata_log = True
    added = relay.add_partition()
    relay.feed()
    assert audit().count("relay", "lost") == 0
    relay.work(lambda records: [record for record in records if record[:2] != added])
    relay.run()
    assert audit().count("relay", "lost") == (3 if knows_count else 0)


@pytest.mark.parametrize(
    ("kind", "is_readable", "is_complete"),
    [
        (RangeKind.CANDIDATE, True, True),
        (RangeKind.CANDIDATE, None, False),
        (RangeKind.UNRELIABLE, True, False),
    ],
)
def test_the_api_does_not_call_readable_candidates_incomplete(kind, is_readable, is_complete):
    doubtful = span(1, 4, 4)._replace(is_exact=False, is_readable=is_readable, kind=kind)
    _, warning = keep_readable(replace(make_finding(code="delivery"), ranges=(doubtful,)))
    assert "repair.md" in warning
    assert (HOLDS_CANDIDATES in warning) == is_complete
