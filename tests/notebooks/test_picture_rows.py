"""Selects the rows of pictures with Spark."""

import shutil
from unittest.mock import patch

import pytest

import kafka_transaction_audit as kta
from kafka_transaction_audit import pictures, transforms
from kafka_transaction_audit.pictures import partition, producer, selection, style, transactional_id
from kafka_transaction_audit.pictures.drawer import Drawer
from kafka_transaction_audit.pictures.label_texts import format_label
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def list_labels(figure):
    return [note.text for note in figure.layout.annotations]


@pytest.mark.parametrize("count", [5_000, pytest.param(1_000_000, marks=pytest.mark.full)])
def test_one_duplicate_among_many_batches_is_drawn_with_its_original(spark, output, count):
    duplicate = count // 2 + 7
    template = kta.open_run(output, spark=spark).logs.batches
    one = template.where("producer_id >= 0 AND NOT is_control").limit(1).localCheckpoint()
    values = {
        "offset": "id",
        "last_offset": "id",
        "base_sequence": f"int(if(id = {duplicate}, id - 4, id - int(id > {duplicate})))",
        "is_transactional": "false",
        "record_count": "1",
        "history_start_offset": "0L",
    }
    columns = (f"{values.get(name, name)} AS {name}" for name in one.columns)
    batches = spark.range(count).crossJoin(one).selectExpr(*columns)
    rows = selection.select_producer(transforms.producer_history(batches).localCheckpoint(), 7, [])
    assert len(rows.batches) < 300
    assert f"{count:,}" in " ".join(rows.notes)
    figure = producer.draw(rows)
    assert (duplicate - 4, duplicate) in [trace.x for trace in figure.data]
    first, last = figure.layout.xaxis.range
    assert duplicate - 30 < first < duplicate - 4 < duplicate < last < duplicate + 30


def test_the_last_stable_offset_is_that_of_the_audit(spark, output):
    run = kta.open_run(output, spark=spark)
    with patch.object(partition, "draw", lambda rows: rows):
        rows = pictures.draw_partition(run, "h-topic", 1)
    drawn = {
        (row["holder"], row["last_stable_offset"])
        for row in rows.batches
        if row["holder"] is not None
    }
    stored = run.table("silver.lso", topic="h-topic", partition=1)
    assert drawn == set(zip(stored.producer_id, stored.last_stable_offset))
    assert rows.batches[-1]["last_stable_offset"] == 6
    assert "h-notlisted" in rows.owners.values()
    assert "logs.unreadable" not in " ".join(rows.notes)


def test_logs_without_an_audit_get_the_replay_of_the_audit(spark, output):
    run = kta.open_run(output, spark=spark)
    drawers = [Drawer(run.logs, [], read_stored=read) for read in (run._read_replayed, None)]
    with patch.object(partition, "draw", lambda rows: rows.batches):
        stored, replayed = (drawer.draw_partition("h-topic", 3) for drawer in drawers)
    assert stored == replayed
    with patch.object(transactional_id, "draw", lambda rows: rows.batches):
        stored, replayed = (drawer.draw_transactional_id("h-late") for drawer in drawers)
    assert stored == replayed
    assert [(row["offset"], row["transaction_offset"]) for row in stored] == [
        (6, 30),
        (7, 30),
        (8, None),
    ]


def test_the_offset_race_opens_at_its_commit_with_the_markers_and_the_affected_records(spark):
    """The sample's README has the values: 80 was committed, 85 was aborted, and the next member began at 85."""
    run = kta.audit(kta.SAMPLES["offset-race"], spark=spark)
    figure = run.draw(run.problems.query("group_id == 'invoices'").finding_id.iloc[0])
    (ring,) = [note for note in figure.layout.annotations if note.arrowcolor]
    first, last = figure.layout.xaxis.range
    assert ring.y == 90
    assert ring.x - 20 < first < ring.x < last < ring.x + 20
    assert [trace.y for trace in figure.data if trace.name == "ABORT marker"] == [(85,)]
    (band,) = pictures.draw_group(run, "shipping").layout.shapes
    assert (band.y0, band.y1) == (80, 85)


def test_a_subject_that_the_logs_lack_is_refused(spark, output):
    with pytest.raises(kta.UsageError, match="nobody"):
        pictures.draw_group(kta.open_run(output, spark=spark), "nobody")


@pytest.mark.full
def test_logs_without_an_audit_have_their_faults_marked(spark):
    logs = kta.read_logs(kta.SAMPLES["shop"], spark=spark)
    figure = pictures.draw_transactional_id(logs, "stock-service-1")
    assert format_label("zombie_write", "after_fence", True) in list_labels(figure)
    assert format_label("duplicate_batch", "exact", True) in list_labels(
        pictures.draw_producer(logs, 4)
    )


@pytest.mark.full
def test_a_redacted_run_draws_each_problem_without_its_names(spark):
    run = kta.audit(recording("54a") / "logs", spark=spark, settings={"redact": True})
    assert len(run.problems) == 4
    for problem in run.problems.itertuples():
        figure = run.draw(problem.finding_id)
        (whole_id,) = (id_ for id_ in run.findings.finding_id if id_.startswith(problem.finding_id))
        assert style.is_marked(figure, whole_id)
        assert "torn-id" not in figure.to_json()


@pytest.fixture
def damaged_logs(spark, tmp_path):
    """The sample, with a wrong byte in the last marker of payments-0."""
    shutil.copytree(kta.SAMPLES["shop"], tmp_path / "logs")
    (segment,) = tmp_path.glob("logs/*/payments-0/*.log")
    content = bytearray(segment.read_bytes())
    content[-10] ^= 0xFF
    segment.write_bytes(content)
    logs = kta.read_logs(tmp_path / "logs", spark=spark)
    with pytest.warns(UserWarning, match="payments-0"):
        assert logs.unreadable.count() == 1
    return logs


def test_a_picture_says_that_bytes_are_unreadable(damaged_logs):
    figure = Drawer(damaged_logs, known_marks=[]).draw_partition("payments", 0)
    assert "logs.unreadable" in figure.layout.title.text


@pytest.mark.full
def test_a_damaged_marker_does_not_look_like_a_hang(damaged_logs):
    figure = pictures.draw_partition(damaged_logs, "payments", 0)
    assert "logs.unreadable" in figure.layout.title.text
    assert [label for label in list_labels(figure) if "hanging" in label] == []


@pytest.mark.full
def test_a_transaction_that_cannot_be_judged_does_not_look_like_a_running_one(spark):
    logs = kta.read_logs(kta.SAMPLES["shop"], spark=spark)
    logs.extent = None
    figure = pictures.draw_partition(logs, "payments", 1)
    assert ["unproven" in label for label in list_labels(figure) if "hanging" in label] == [True]
