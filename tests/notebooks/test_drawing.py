"""Draws pictures from plain rows, without Spark."""

import re

import pytest

from kafka_transaction_audit.pictures import (
    coordinator,
    group,
    partition,
    producer,
    transactional_id,
)
from kafka_transaction_audit.pictures.drawer import Drawer, draw_first
from kafka_transaction_audit.pictures.event_order import order_events
from kafka_transaction_audit.pictures.label_texts import BY_CLASS, BY_CODE
from kafka_transaction_audit.pictures.marks import mark_finding
from kafka_transaction_audit.pictures.rows import (
    CoordinatorRows,
    GroupRows,
    Mark,
    NothingToDraw,
    PartitionRows,
    ProducerRows,
    TransactionalIdRows,
)
from kafka_transaction_audit.results import Answer
from pipeline.gold.registry.detectors import DETECTORS
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Finding
from schemas.codes import TXN_TOPIC
from schemas.gold import Effect

HOSTILE = "<a href=x>$a$\x1b"


def batch(offset, time_ms=1_000, **values):
    return {
        "topic": "orders", "partition": 0, "offset": offset, "last_offset": offset, "time_ms": time_ms,
        "timestamp_type": "CreateTime", "producer_id": 7, "producer_epoch": 0, "base_sequence": offset,
        "last_sequence": offset, "record_count": 1, "is_transactional": True, "is_control": False, "marker": None,
        "step": "next", "is_irregular": False, "original_offset": None, "outcome": "COMMIT", "marker_offset": 1,
        "marker_ms": 1_020, "placed_ms": time_ms, "last_stable_offset": 0, "holder": 7,
        "coordinator_partition": 0, "transaction_offset": 0,
    } | values  # fmt: skip


def commit_marker(offset, time_ms):
    return batch(offset, time_ms, is_control=True, marker="COMMIT", marker_offset=None)


def make_id_rows(batches, marks=(), name="writer", times_ms=(1_000, 1_010, 1_030), **ending):
    steps = [
        {
            "offset": offset,
            "time_ms": time_ms,
            "state": state,
            "cause": "client_abort",
            "violation": None,
        }
        | {"coordinator_partition": 0, "producer_id": 7, "producer_epoch": 0}
        for offset, (time_ms, state) in enumerate(
            zip(times_ms, ("Ongoing", "PrepareCommit", "CompleteCommit"))
        )
    ]
    transaction = {
        "offset": 0, "prepare_offset": 1, "complete_offset": 2, "prepare_ms": times_ms[1], "complete_ms": times_ms[2],
        "is_ended": True, "outcome": "COMMIT", "cause": "client_commit", "coordinator_partition": 0,
        "partitions": [{"topic": "orders", "partition": 0, "added_ms": times_ms[0]}],
    }  # fmt: skip
    return TransactionalIdRows(name, steps, [transaction | ending], batches, marks)


def list_order(rows):
    return [event.row.get("state") or event.row["marker"] or "data" for event in order_events(rows)]


def list_texts(figure):
    texts = [note.text for note in figure.layout.annotations]
    return texts + [text for trace in figure.data for text in trace.text or ()]


HEALTHY = ["Ongoing", "data", "PrepareCommit", "COMMIT", "CompleteCommit"]


@pytest.mark.parametrize("client_ms", [None, 5, 1_005, 1_015, 9_000_000])
def test_a_healthy_write_stands_in_its_transaction_whatever_its_clock_says(client_ms):
    assert list_order(make_id_rows([batch(0, client_ms), commit_marker(1, 1_020)])) == HEALTHY


def test_events_of_one_millisecond_have_the_order_of_the_protocol():
    batches = [batch(0, marker_ms=1_000), commit_marker(1, 1_000)]
    assert list_order(make_id_rows(batches, times_ms=(1_000,) * 3)) == HEALTHY


@pytest.mark.parametrize(("transaction_offset", "position"), [(0, 1), (None, 3)])
def test_the_replay_decides_whose_marker_it_is_however_far_the_clocks_differ(
    transaction_offset, position
):
    write = batch(0, 50_000, marker_ms=61_000, transaction_offset=transaction_offset)
    assert list_order(make_id_rows([write])).index("data") == position


def test_a_late_write_stays_after_the_marker_before_it():
    late = batch(
        1, time_ms=5, marker_offset=None, marker_ms=None, outcome="OPEN", transaction_offset=None
    )
    rows = make_id_rows([commit_marker(0, 1_020), late], [Mark("hang", "orders", 1, "orders", 0)])
    assert list_order(rows)[:4] == ["Ongoing", "PrepareCommit", "COMMIT", "data"]
    assert "hang" in list_texts(transactional_id.draw(rows))


def test_a_marker_that_never_came_gets_a_lane_and_an_inferred_fence_says_so():
    missing = Mark("missing", TXN_TOPIC, 1, "refunds", 3)
    figure = transactional_id.draw(make_id_rows([], [missing], cause="fence"))
    (label,) = [note for note in figure.layout.annotations if note.text == "missing"]
    assert figure.layout.yaxis.ticktext[label.y] == "refunds-3"
    assert "fence (inferred)" in list_texts(figure)


def test_a_producer_opens_at_the_duplicate_and_its_original():
    batches = [batch(offset) for offset in range(500)]
    batches[300] |= {"base_sequence": 280, "last_sequence": 280, "original_offset": 280}
    figure = producer.draw(ProducerRows(7, batches, [Mark("twice", "orders", 300, "orders", 0)]))
    first, last = figure.layout.xaxis.range
    assert 250 < first < 280 < 300 < last < 330
    assert ((280, 300), (280, 280)) in [(trace.x, trace.y) for trace in figure.data]


def test_a_producer_with_one_epoch_and_no_marker_has_a_legend():
    figure = producer.draw(ProducerRows(7, [batch(0)]))
    assert [trace.name for trace in figure.data if trace.showlegend] == ["epoch 0"]
    assert figure.layout.showlegend


@pytest.mark.parametrize("count", [1, 3, 12, 200])
def test_no_tick_names_a_negative_sequence_or_offset(count):
    layout = producer.draw(ProducerRows(7, list(map(batch, range(count))))).layout
    for axis in (layout.xaxis, layout.yaxis):
        lowest, highest = axis.range
        least_step = (highest - lowest) / axis.nticks
        assert least_step > max(-lowest, 0.5)


def test_captions_are_in_no_trace_with_gaps_because_a_redraw_would_lose_them():
    figure = producer.draw(ProducerRows(7, [batch(0), batch(1, producer_epoch=1)]))
    assert [None in trace.x for trace in figure.data if trace.text] == [False, False]


def test_names_stay_text_in_every_picture():
    marks = [Mark(HOSTILE, HOSTILE, 0, HOSTILE, 0, title=HOSTILE)]
    batches = [batch(0, topic=HOSTILE, group_id=HOSTILE, commits=HOSTILE)]
    transition = {
        "previous_state": "Empty",
        "state": "CompleteCommit",
        "violation": "illegal_transition",
    }
    transition |= {"step_count": 1, "median_ms": 1, "longest_ms": 1, "causes": ["complete"]}
    transition["example"] = {"transactional_id": HOSTILE, "offset": 0, "producer_epoch": 0}
    commit = batches[0] | {
        "offsets_partition": 0,
        "committed_offset": 5,
        "previous_committed_offset": 9,
    }
    commit |= {
        "signs": ["window"],
        "row_number": 1,
        "since_marker_ms": 1,
        "outcome": "materialised",
    }
    for figure in (
        producer.draw(ProducerRows(7, batches, marks, [HOSTILE])),
        producer.draw(ProducerRows(7, batches, transactional_id=HOSTILE)),
        transactional_id.draw(make_id_rows(batches, marks, HOSTILE)),
        coordinator.draw(CoordinatorRows(HOSTILE, [transition])),
        partition.draw(PartitionRows(HOSTILE, 0, batches, {7: HOSTILE}, marks)),
        group.draw(GroupRows(HOSTILE, [commit], [])),
    ):
        content = figure.to_plotly_json()
        del content["layout"]["meta"]  # Nothing draws it.
        assert "&lt;a href=x&gt;" in repr(content)
        assert not re.search(r"<a|\$|(?<!\\)\\x1b", repr(content))


def test_a_hang_whose_batches_are_deleted_gets_a_lane_a_ring_and_an_open_line():
    hang = make_finding(
        "hanging_transaction", "snapshot_only", topic="refunds", partition=3, first_offset=6
    )
    mark = mark_finding(hang)
    figure = transactional_id.draw(make_id_rows([batch(0), commit_marker(1, 1_020)], [mark]))
    (label,) = [note for note in figure.layout.annotations if note.name == hang.finding_id]
    first, last = figure.layout.xaxis.range
    assert first < label.x < last
    assert figure.layout.yaxis.ticktext[label.y] == "refunds-3"
    assert {"@6 (deleted, time unknown)", " no marker"} <= set(list_texts(figure))


@pytest.mark.parametrize(("offset", "is_absent"), [(3, True), (6, False), (9, True)])
def test_a_ring_stands_at_its_offset_even_if_no_batch_has_that(offset, is_absent):
    batches = [batch(5, last_offset=7, last_stable_offset=5)]
    figure = partition.draw(
        PartitionRows("orders", 0, batches, {}, [Mark("x", "orders", offset, "orders", 0)])
    )
    (label,) = [note for note in figure.layout.annotations if note.arrowcolor]
    lowest, highest = figure.layout.yaxis.range
    assert lowest < label.y == offset < highest
    assert (f"offset {offset}" in figure.layout.title.text) == is_absent


def make_finding(code, kind, **values):
    return Finding(
        code=code, label=kind, title="title", explanation="", finding_id="abcdef", **values
    )


def test_a_finding_with_a_range_is_marked_even_if_only_its_partition_is_known(monkeypatch):
    def refuse(*_):
        raise NothingToDraw("no rows")

    for name in ("draw_group", "draw_producer", "draw_partition", "draw_transactional_id"):
        monkeypatch.setattr(Drawer, name, refuse)
    lost = AffectedRange.from_offsets("wear", 0, 11, 17, Effect.LOST)
    for detector in DETECTORS:
        assert detector.code in BY_CODE
        finding = make_finding(
            detector.code, detector.classes[0].name, topic="wear", group_id="job", ranges=[lost]
        )
        (label,) = [
            note
            for note in draw_first(None, [], [finding], None).layout.annotations
            if note.arrowcolor
        ]
        assert (label.name, label.y) == (finding.finding_id, 11)


def test_each_label_belongs_to_a_class():
    classes = {(detector.code, entry.name) for detector in DETECTORS for entry in detector.classes}
    assert BY_CLASS.keys() - classes == {
        ("hanging_transaction", "cannot_be_judged"),
        ("hanging_transaction", "marker_not_read"),
    }


@pytest.mark.parametrize(
    ("label", "logged", "served"), [("ahead", 80, 85), ("behind", 85, 80)], ids=["ahead", "behind"]
)
def test_the_commit_that_the_broker_serves_has_a_ring_too(label, logged, served):
    usual = {"offsets_partition": 0, "outcome": "materialised", "previous_committed_offset": None}
    usual |= {"signs": None, "since_marker_ms": None}
    commits = [
        batch(10, committed_offset=logged, **usual),
        batch(12, committed_offset=served, **usual),
        batch(14, committed_offset=served, partition=1, **usual),
    ]
    finding = make_finding(
        "served_offset",
        label,
        topic="orders",
        partition=0,
        group_id="billing",
        first_offset=10,
        ranges=[AffectedRange.from_offsets("orders", 0, 80, 84, Effect.AT_RISK)],
    )
    figure = group.draw(GroupRows("billing", commits, [], [mark_finding(finding)]))
    rings = [(note.x, note.y) for note in figure.layout.annotations if note.bgcolor]
    assert rings == [(10, logged), (12, served)]


def test_a_folded_answer_has_its_title_as_text():
    page = Answer("advice", []).fold(HOSTILE)._repr_html_()
    assert page.startswith("<details><summary>&lt;a href=x&gt;")
    assert "advice" in page


@pytest.mark.parametrize("marked_offset", [15, 16, 39])
def test_the_picture_of_an_id_opens_between_two_events(marked_offset):
    batches = [batch(at, 1_040, marker_offset=None, marker_ms=None) for at in range(40)]
    mark = Mark("fault", "orders", marked_offset, "orders", 0)
    first, _ = transactional_id.draw(make_id_rows(batches, [mark])).layout.xaxis.range
    assert first > 0
    assert first % 1 == 0.5
