"""What people see of three incremental nights of the shop, compared with one full audit of the last copy."""

import json
import random
import re
import shutil
from collections import Counter
from functools import cache
from pathlib import Path
from unittest import mock

import pyarrow.parquet as pq
import pytest

import kafka_transaction_audit as kta
from jobs import cli
from pipeline.answers import questions
from pipeline.answers.copy_tables import CopyTables, open_copies
from pipeline.answers.expired_rows import EXPIRED
from pipeline.answers.paste.events import read_paste
from pipeline.answers.producers.id_history import trace_writer
from pipeline.answers.texts.mentions import Writer
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.bronze.coverage.nights.night import FullRead
from pipeline.model.errors import LostTable
from pipeline.model.finding import Coordinates
from pipeline.model.query import Span
from pipeline.report.timeline.build import build_timelines
from pipeline.report.timeline.nearby_rows import Axis, NearbyRows, RowWindow, read_nearby
from pipeline.run.expiry import expire_runs
from pipeline.run.nights import night, previous_night
from pipeline.run.nights.previous_night import PreviousNight
from pipeline.run.verdict.main_judgement import read_findings
from pipeline.settings.config import Config
from pipeline.storage import commits
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import applications, bronze, gold, nights, silver
from tests.spark.audits import run_audit
from tests.support import cuts
from tests.support.metrics import find_highest_counts
from tests.support.other_engines import WITH_HISTORY, assert_view_is_table, open_in_duckdb

pytestmark = [pytest.mark.spark, pytest.mark.slow, pytest.mark.full]

SHOP = Path(__file__).parents[2] / "samples" / "shop" / "logs"
BRIEF = {"clock_skew_ms": 200, "marker_grace_ms": 300}
"""The shop covers 24 seconds. With the usual tolerances, each night would write all rows again."""
OF_NIGHTS = {"is_provisional", "is_carried", "is_counted_again", "stored_by", "segment_id"}
SPREAD = (
    bronze.BATCH,
    bronze.GROUP_METADATA,
    silver.COORDINATOR_STEP,
    silver.TRANSACTION,
    silver.PARTITION_TXN,
    silver.TRANSACTION_PARTITION,
    silver.COMMITTED_OFFSET,
)
open_tables = cache(RunTables)
"""For outputs that no longer change. Finding the history of a run reads the logs of most tables."""


def cut_shop(target: Path, share: float) -> Path:
    first_ms, last_ms = cuts.find_time_range(SHOP)
    (broker,) = Path(shutil.copytree(SHOP, target)).iterdir()
    for file in (broker / ".kafka_cleanshutdown", *broker.glob("*-offset-checkpoint")):
        file.unlink(missing_ok=True)
    rng = random.Random(0)
    for folder in sorted(broker.iterdir()):
        if folder.is_dir() and not folder.name.startswith(cuts.UNCUT):
            cuts._cut_partition(folder, first_ms + share * (last_ms - first_ms), rng)
    return target


@pytest.fixture(scope="module")
def full(spark, tmp_path_factory) -> kta.Run:
    output = tmp_path_factory.mktemp("full")
    run_audit(spark, SHOP, output, run_id="n3", **BRIEF)
    return kta.open_run(output, spark=spark)


@pytest.fixture(scope="module")
def last_night(spark, tmp_path_factory) -> kta.Run:
    root = tmp_path_factory.mktemp("nights")
    copies = [cut_shop(root / "1", 0.5), cut_shop(root / "2", 0.85), SHOP]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(night, "OVERLAP_RECORDS", 10)
        patch.setattr(night, "MIN_OVERLAP_MS", 500)
        for number, logs in enumerate(copies, 1):
            run_audit(spark, logs, root / "output", run_id=f"n{number}", incremental=True, **BRIEF)
    return kta.open_run(root / "output", spark=spark)


@pytest.fixture(scope="module", params=[1, 2])
def expired(request, spark, last_night, tmp_path_factory) -> kta.Run:
    """The last night, in an output that keeps only one or two runs."""
    output = shutil.copytree(last_night.output, tmp_path_factory.mktemp("expired") / "output")
    commits.remove_runs(stored.locate(gold.RUN, str(output)), ["n1", "n2", "n3"][: -request.param])
    expire_runs(str(output), request.param)
    return kta.open_run(output, spark=spark)


def open_copy(run: kta.Run) -> CopyTables:
    tables = open_tables(run.output, run.run_id)
    (copy,) = open_copies(tables, run.summary, read_findings(tables))
    return copy


@commits.remember_listings()
def list_facts(copy: CopyTables, question: str) -> list[tuple[str, str]]:
    (answer,) = questions.answer([copy], question)
    return [(fact.label, fact.kind) for fact in answer.facts]


def count_rows(rows, names) -> Counter:
    return Counter(repr([row[name] for name in names if name not in OF_NIGHTS]) for row in rows)


def count_stored(run: kta.Run, table, names) -> Counter:
    pieces = open_tables(run.output, run.run_id).scan(table, Span.HISTORY, names).pieces()
    return count_rows((row for piece in pieces for row in piece.to_pylist()), names)


@pytest.mark.parametrize("table", SPREAD, ids=lambda table: table.name)
def test_the_nights_together_have_the_rows_of_a_full_audit(last_night, full, table):
    whole = count_stored(full, table, table.names)
    assert count_stored(last_night, table, table.names) == whole
    assert len(RunTables(last_night.output, "n3").read(table)) < whole.total()


@pytest.mark.parametrize(
    "table",
    [silver.PARTITION_TXN, silver.PRODUCER_EPOCH, silver.LSO, applications.TRANSACTION_INPUT],
    ids=lambda table: table.name,
)
def test_a_table_of_the_api_has_the_rows_of_a_full_audit(last_night, full, table):
    rows = last_night.table(f"silver.{table.name}")
    whole = full.table(f"silver.{table.name}")
    assert count_rows(rows.to_dict("records"), table.names) == count_rows(
        whole.to_dict("records"), table.names
    )


def test_the_views_span_the_nights_and_name_the_run_that_stored_a_row(last_night, full):
    rows = last_night.sql(
        "select 'batch' as name, stored_by from bronze_batch where run_id = :run_id "
        "union all select 'abort', stored_by from bronze_sidecar where run_id = :run_id and entry_kind = 'aborted_txn' "
        "union all select 'progress', previous_run_id from silver_progress"
    )
    by_name = rows.groupby("name")["stored_by"]
    aborts = RunTables(full.output, "n3").read(bronze.SIDECAR, only={"entry_kind": ["aborted_txn"]})
    assert by_name.size()["batch"] == len(RunTables(full.output, "n3").read(bronze.BATCH))
    assert by_name.size()["abort"] == len(aborts) > 0
    assert set(by_name.get_group("batch")) == {"n1", "n2", "n3"}
    assert "n2" in set(by_name.get_group("progress"))


def test_the_history_views_have_the_rows_of_the_api(last_night):
    query = open_in_duckdb(last_night.output)
    assert all(assert_view_is_table(query, last_night, table) for table in WITH_HISTORY)


def test_the_highest_metric_of_the_nights_is_that_of_a_full_audit(last_night, full):
    assert find_highest_counts(last_night.output) == find_highest_counts(full.output)


@pytest.mark.parametrize(
    "question",
    [
        *("orders-0", "payments", "orders-0@0", "invoices-1@1", "payments-1@27", "refunds-0@3"),
        *("checkout-service-1", "stock-service-1", "payment-service-2", "invoicing", "shipping"),
    ],
)
@commits.remember_listings()
def test_show_gives_the_answers_of_a_full_audit(last_night, full, question):
    assert questions.answer([open_copy(last_night)], question) == questions.answer(
        [open_copy(full)], question
    )


def test_every_open_finding_of_a_full_audit_is_open_after_the_last_night(last_night, full):
    """This includes the notes. The shop's window for KAFKA-17507 lies in an earlier night."""

    def list_open(run: kta.Run) -> set[tuple[str, str, str]]:
        findings = read_findings(RunTables(run.output, run.run_id))
        return {
            (row.code, row.label, row.finding_id) for row in findings if row.status in gold.CURRENT
        }

    assert ("offset_race", "window") in {key[:2] for key in list_open(full)}
    assert list_open(last_night) == list_open(full)


def test_findings_have_the_timelines_of_a_full_audit(last_night, full):
    findings = read_findings(RunTables(full.output, "n3"))
    timelines = list(build_timelines(RunTables(full.output, "n3"), findings))
    assert list(build_timelines(RunTables(last_night.output, "n3"), findings)) == timelines


@pytest.mark.parametrize(("centre", "run_ids"), [(2**62, ["n3"]), (0, ["n3", "n2", "n1"])])
def test_a_timeline_reads_only_the_nights_that_it_needs(last_night, full, centre, run_ids):
    def read(run: kta.Run):
        window = RowWindow(Axis(("coordinator_partition",), "offset", reach=2), (0,), centre)
        columns = ("coordinator_partition", "offset")
        rows, nights = read_nearby(
            RunTables(run.output, "n3"), silver.COORDINATOR_STEP, columns, [window]
        )
        return sorted(row["offset"] for row in rows.list_rows([window])), nights

    offsets = read(full)[0]
    assert len(offsets) == 2
    assert read(last_night) == (offsets, run_ids)


def test_a_timeline_says_if_it_has_not_counted_all_nights(last_night, full, monkeypatch):
    monkeypatch.setattr(NearbyRows, "needs_earlier_rows", lambda *_: False)
    subject = [Coordinates(transactional_id="checkout-service-1")]
    (partly,), (whole,) = (
        build_timelines(RunTables(run.output, "n3"), subject) for run in (last_night, full)
    )
    assert (partly.is_partly_counted, whole.is_partly_counted) == (True, False)
    assert partly.left_out + len(partly.events) < whole.left_out + len(whole.events)


def test_a_night_without_aborts_does_not_clear_read_uncommitted_consumers(last_night, full):
    def read_state(run: kta.Run) -> str:
        page = Path(run.report).read_text()
        return re.findall(r'read_committed\?</td><td><span class="answer (\w+)', page)[0]

    assert (read_state(full), read_state(last_night)) == ("look", "unknown")


def test_a_record_that_has_left_the_log_keeps_its_outcome(last_night):
    copy = open_copy(last_night)
    copy.partitions["orders", 0].update(deleted_below_offset=1, cleaner_offset=20)
    assert list_facts(copy, "orders-0@0")[:2] == [
        ("REMOVED", "below_start"),
        ("Earlier", "earlier_night"),
    ]
    assert ("History", "compacted_since") in list_facts(copy, "orders-0")


def test_show_says_that_it_covers_several_nights(last_night, full, capsys):
    def has_line(run: kta.Run) -> bool:
        assert cli.run(["show", "orders-0", "--output", run.output]) == 0
        return any(line.startswith("Nights ") for line in capsys.readouterr().out.splitlines())

    assert (has_line(last_night), has_line(full)) == (True, False)


def test_an_expired_offset_is_unknown(expired):
    copy = open_copy(expired)
    kept_offset = copy.get_kept_offset(("orders", 0))
    assert list_facts(copy, f"orders-0@{kept_offset - 1}") == [("UNKNOWN", EXPIRED)]
    assert list_facts(copy, f"orders-0@{kept_offset}")[0] != ("UNKNOWN", EXPIRED)
    (timeline,) = build_timelines(
        RunTables(expired.output, "n3"), [Coordinates("orders", 0, first_offset=0)]
    )
    assert timeline.is_cut


@pytest.mark.parametrize("question", ["orders-0", "payments", "checkout-service-1", "invoicing"])
def test_an_answer_says_that_its_history_has_expired(expired, question):
    assert ("History", EXPIRED) in list_facts(open_copy(expired), question)


@commits.remember_listings()
def test_blocked_readers_and_committed_offsets_do_not_expire(expired, full):
    def list_positions(run: kta.Run) -> list[str]:
        copy = open_copy(run)
        answers = [questions.answer([copy], group)[0] for group in ("invoicing", "shipping")]
        facts = [fact for answer in answers for fact in answer.facts]
        return [fact.text.partition(".")[0] for fact in facts if fact.label == "Partition"]

    assert list_positions(expired) == list_positions(full)
    assert list_facts(open_copy(expired), "payments-1")[0] == ("BLOCKED", "open_transaction")
    with pytest.warns(UserWarning, match="silver_committed_offset"):
        rows = expired.table("silver.committed_offset")
    names = ("offsets_partition", "record_offset")
    counts = count_stored(expired, silver.COMMITTED_OFFSET, names)
    assert sorted(rows["record_offset"]) == sorted(
        int(re.findall(r"\d+", row)[1]) for row in counts.elements()
    )
    assert set(counts.values()) == {1}


@commits.remember_listings()
def test_expired_rows_neither_prove_nor_refute_a_cause(expired, last_night):
    def list_causes(run: kta.Run) -> set[str]:
        answers = answer_text([open_copy(run)], read_paste("transactionalId=unseen-1 failed"))
        return {
            cause.name
            for answer in answers
            for each in answer.explanations
            for cause in each.causes
        }

    assert list_causes(expired) - list_causes(last_night) == {"removed"}
    for writer in (Writer("stock-service-1"), Writer("stock-service-1", None, 0)):
        assert trace_writer(open_copy(last_night), writer)[1]
        assert not trace_writer(open_copy(expired), writer)[1]


def test_one_night_does_not_pass_for_the_history_if_the_progress_is_lost(last_night, tmp_path):
    output = shutil.copytree(last_night.output, tmp_path / "output")
    shutil.rmtree(output / "silver" / "progress")
    run = kta.open_run(output)
    for ask in (lambda: run.show("orders-0@0"), lambda: run.table("silver.transaction")):
        with pytest.raises(LostTable, match="silver/progress"):
            ask()


def choose_start(output: Path, run_id: str) -> PreviousNight | FullRead:
    """Decides where a further night would begin."""
    others = [run for run in stored.read_completed_runs(str(output)) if run["run_id"] != run_id]
    settings_hash = json.loads(others[-1]["summary"])["night"]["settings_hash"]
    with mock.patch.object(previous_night, "hash_state_settings", return_value=settings_hash):
        config = Config(output=str(output), incremental=True)
        return previous_night.find_previous_night(
            config, mock.Mock(replicas=[], stores=[]), run_id, others
        )


def flip_bit_in_first_page(file: Path) -> None:
    """The last byte of a column belongs to the content of a page, and not to its header."""
    column = pq.read_metadata(file).row_group(0).column(0)
    data = bytearray(file.read_bytes())
    data[
        (column.dictionary_page_offset or column.data_page_offset)
        + column.total_compressed_size
        - 1
    ] ^= 1
    file.write_bytes(data)


def cut_in_half(file: Path) -> None:
    file.write_bytes(file.read_bytes()[: file.stat().st_size // 2])


@pytest.mark.parametrize("damage", [flip_bit_in_first_page, cut_in_half])
@pytest.mark.parametrize(
    "table", [*nights.STATE_TABLES, nights.PROGRESS], ids=lambda table: table.name
)
def test_a_damaged_state_is_not_trusted(last_night, tmp_path, table, damage):
    output = shutil.copytree(last_night.output, tmp_path / "output")
    assert isinstance(choose_start(output, "n4"), PreviousNight)
    damage(Path(stored.list_files(table, str(output), "n3")[0].address))
    assert choose_start(output, "n4") is FullRead.TABLES_LOST


def test_a_run_that_replaces_an_earlier_night_reads_everything(last_night):
    assert isinstance(choose_start(last_night.output, "n3"), PreviousNight)
    for run_id in ("n1", "n2"):
        assert choose_start(last_night.output, run_id) is FullRead.NIGHT_REPLACED
