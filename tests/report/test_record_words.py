"""The same records have one number and one word in all reports, and a pass says what it has not checked."""

from dataclasses import replace

import pytest

from pipeline.answers.copy_tables import open_copies
from pipeline.answers.record_checks import describe_clear_group
from pipeline.gold.affected_ranges import to_range_rows
from pipeline.gold.proofs.proof import Proof
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Finding
from pipeline.model.text import format_utc
from pipeline.report.applications.deliveries import count_unchecked
from pipeline.report.range_text import name_effect
from pipeline.settings.config import Config
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from schemas.delivery import DELIVERY
from tests.report.rendered import change_summary, list_numbers, render_page, render_screen
from tests.report.test_applications import read_views, run_job, to_text, write_run
from tests.support.stored_output import RUN_ID, START_MS, finding, row

POSSIBLY_LOST = name_effect("lost", is_proven=False)
PIPELINE = {"group": "relay", "outputs": "copies", "by": "key", "outputs_per_input": 1}
PRODUCER = {"producer": "relay", "sent": {"file": "/sends.csv"}, "outputs": "copies", "by": "key"}


def write_deliveries(folder, entry, partitions, findings=()):
    (declared,) = Config(applications=[entry]).applications
    about = change_summary(declared_applications=[declared.model_dump(mode="json")])
    output = write_run(folder, findings, about=about)
    common = {"group_id": "relay", "output": "copies", "arrived_count": 20, "lost_count": 0}
    rows = [row(DELIVERY, **common | {"topic": "orders"} | counts) for counts in partitions]
    stored.replace_rows([[*map(own.get, DELIVERY.names)] for own in rows], DELIVERY, output, RUN_ID)
    return output, about


@pytest.mark.parametrize(
    ("entry", "counts"),
    [
        (PIPELINE, {"lost_count": 3}),
        (PRODUCER, {"is_producer": True, "input_missing_count": 3, "unchecked_count": 3}),
    ],
)
def test_an_unproven_loss_is_possibly_lost_everywhere(tmp_path, entry, counts):
    columns = {"code": "delivery", "class": "lost", "severity": "major", "record_count": 3}
    stored_loss = finding(**columns, certainty="consistent_with", group_id="relay", topic="copies")
    output, about = write_deliveries(tmp_path, entry, [counts], [stored_loss])
    span = AffectedRange("copies", 0, 4, 6, gold.Effect.LOST, 3, True)
    loss = replace(Finding.from_row(stored_loss), ranges=[span], instance_names=("copies",))
    proof = Proof(
        finding=replace(loss, proven_by=RUN_ID),
        is_proven=False,
        cluster_id="c1",
        as_of_ms=START_MS,
        input_kind="files",
        records=(),
    )
    stored.replace_rows([proof.to_row(RUN_ID, 1)], gold.PROOF, output, RUN_ID)
    stored.replace_rows(to_range_rows([loss], RUN_ID), gold.AFFECTED_RANGE, output, RUN_ID)

    view = read_views(output, [stored_loss], about)["relay"]
    screen = " ".join(render_screen(about, [loss], output).split())
    page = to_text(render_page(about, [loss], output))
    for text in (view.describe_delivery(), screen, page):
        assert f"3 {POSSIBLY_LOST}" in text
        assert not any(wrong in text for wrong in ("3 lost", "3 records lost", "3 unchecked"))
    assert f"3 records {POSSIBLY_LOST}" in page
    assert f"topic: 3 {POSSIBLY_LOST}" in page


def test_an_application_counts_the_open_loss_of_an_earlier_night(tmp_path):
    columns = {"code": "delivery", "class": "lost", "record_count": 3, "proven_by": "earlier"}
    loss = finding(**columns, status="open", group_id="relay", topic="orders")
    output, about = write_deliveries(tmp_path, PIPELINE, [{}], [loss])
    view = read_views(output, [loss], about)["relay"]
    assert "3 lost" in view.describe_output(view.deliveries[0])


@pytest.mark.parametrize(
    ("times_ms", "since_ms"),
    [((START_MS, START_MS + 5_000), START_MS + 5_000), ((START_MS, None), None)],
)
def test_the_time_of_a_pass_holds_for_all_partitions(tmp_path, times_ms, since_ms):
    partitions = [{"unchecked_count": 7, "checked_since_ms": time_ms} for time_ms in times_ms]
    output, about = write_deliveries(tmp_path, PIPELINE, [*partitions, {"unchecked_count": 0}])
    unchecked = count_unchecked(RunTables(output, RUN_ID), about)
    assert unchecked == {"count": 14, "checked_since_ms": since_ms}


@pytest.mark.slow
def test_a_pass_and_clear_name_the_records_that_they_leave_out(tmp_path, capsys):
    counts = {"unchecked_count": 17, "pending_count": 13, "checked_since_ms": START_MS}
    output, about = write_deliveries(tmp_path, PIPELINE, [counts])
    verdict = " ".join(run_job(capsys, output, "gate").partition("Pipelines")[0].split())
    assert verdict.startswith("PASSED")
    assert "17" in verdict
    assert format_utc(START_MS) in verdict
    (copy,) = open_copies(RunTables(output, RUN_ID), about, [])
    assert list_numbers(describe_clear_group(copy, "relay").text) == "13 17"
