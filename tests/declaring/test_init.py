"""`init` declares what the records show, asks about the rest, and accuses no correct application."""

import contextlib
import io
import json
import random
import re

import pytest
import yaml

from jobs import cli, init, show
from pipeline.declaring.draft import format_draft
from pipeline.model.errors import ConfigError
from pipeline.model.installation import SAMPLES
from pipeline.settings.config import load
from tests.applications.simulated import Broker
from tests.applications.test_declarations import load_text
from tests.declaring.shop import ODD_GROUP, PLACED, SECRET, relay, write_shop
from tests.spark.audits import list_findings, run_audit
from tests.support.builders import Rec

pytestmark = pytest.mark.spark


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return write_shop(tmp_path_factory.mktemp("init"))


def run_init(*arguments):
    with contextlib.redirect_stdout(io.StringIO()) as text:
        assert cli.run(["init", *map(str, arguments)]) == 0
    return text.getvalue()


@pytest.fixture(scope="module")
def draft(spark, root):
    return run_init("--input", root / "logs")


def read_entries(draft):
    return {entry["group"]: entry for entry in yaml.safe_load(draft)["applications"]}


def read_comment(draft, group):
    (block,) = (block for block in draft.split("\n\n") if f"- group: {group}\n" in block)
    return " ".join(re.findall(r"(?m)^  # (.*)", block))


@pytest.mark.parametrize(
    ("group", "ratio", "comment"),
    [
        ("copier", 1, "Each of 40"),
        ("busy", 1, "Each of 1,000"),
        ("chooser", 1, "value.type"),
        ("mail-service", 1, "Is that its output?"),
        ("sieve", {"min": 0, "max": 1}, "3 of 40 sampled inputs have no output. Does it filter?"),
        ("clinic", {"min": 0, "max": 1}, "20 of 40"),
        ("lenient", {"min": 0, "max": 1}, "20 of 60"),
        ("joint", {"min": 1}, "also has records of second"),
        ("splitter", {"min": 1}, "40 of 40 sampled inputs have several outputs"),
        ("ticker", {"min": 1}, "1 sampled output has no input"),
    ],
)
def test_it_declares_one_output_only_where_the_sample_shows_that(draft, group, ratio, comment):
    entry = read_entries(draft)[group]
    assert (entry["by"], entry["outputs_per_input"]) == ("value.id", ratio)
    assert comment in read_comment(draft, group)


def test_a_text_is_a_better_id_than_two_counters_that_overlap(draft):
    assert read_entries(draft)["counter"]["by"] == "value.order_ref"


def test_it_asks_if_two_kinds_of_events_fit(draft):
    assert "The ids also fit OrderPlaced" in read_comment(draft, "either")


def test_a_nested_id_may_be_unique_only_within_one_kind_of_event(draft):
    entry = read_entries(draft)["payer"]
    assert entry["by"] == {"input": "value.order.id", "output": "value.order_id"}
    assert entry["where"] == PLACED
    assert "1 of 39 sampled inputs has no output" in read_comment(draft, "payer")


@pytest.mark.parametrize(
    ("group", "comment"),
    [
        ("ledger", "Does it write a table?"),
        ("watcher", "The same ids are in mails"),
        ("visits-archive", "The same ids are in visits-enriched"),
        ("stopped", "Should stopped be running?"),
        ("binary", "Which id do they share?"),
    ],
)
def test_what_the_logs_cannot_answer_is_only_a_comment(draft, group, comment):
    assert group not in read_entries(draft)
    assert comment in read_comment(draft, group)


def test_only_the_table_of_a_sink_is_left_open(draft, tmp_path):
    (block,) = re.findall(r"(?m)^#  - group: ledger\n(?:#  .*\n)+", draft)
    text = "applications:\n" + re.sub(r"(?m)^#", "", block)
    with pytest.raises(ConfigError, match="<table>"):
        load_text(tmp_path, text)
    (entry,) = load_text(tmp_path, text.replace("<table>", "db.public.ledger")).applications
    assert entry.by == ("value.order_id", "order_id")


def test_it_asks_for_a_schema_and_prints_no_payload_but_kinds(draft):
    assert re.search(r"binary-in.*binary-out.* are not JSON", draft.replace("\n# ", " "))
    assert not re.search(rf"{SECRET}|ORD-|event-\d|OrderShipped|free", draft)


def test_the_name_of_a_group_stays_text(draft):
    assert ODD_GROUP in read_entries(draft)
    assert "\x1b" not in draft


@pytest.mark.slow
def test_the_unchanged_draft_passes_and_compares_records(spark, root, draft, tmp_path):
    applications = load_text(tmp_path, draft).applications
    result = run_audit(spark, root / "logs", tmp_path / "output", applications=applications)
    assert [
        row["title"]
        for row in list_findings(result)
        if row["severity"] != "info" and row["code"] == "delivery"
    ] == []
    assert result.exit_code == 0

    declared = {"inputs": [str(root / "logs")], "applications": [read_entries(draft)["copier"]]}
    stored = show.StoredRun(str(tmp_path / "output"), result.run_id)
    rest = init.draft_from_run(stored, load(None, declared))
    text = "\n".join(format_draft(rest, has_databases=False))
    assert read_entries(text).keys() == read_entries(draft).keys() - {"copier"}


@pytest.mark.slow
@pytest.mark.full
def test_a_suspected_fault_of_a_real_service_is_proven(spark, tmp_path):
    draft = run_init("--input", SAMPLES["services"], "--topics", "billing-*,payouts-*")
    assert read_entries(draft).keys() == {"billing", "payouts"}
    assert "already suspects" in read_comment(draft, "billing")
    applications = load_text(tmp_path, draft).applications
    result = run_audit(spark, SAMPLES["services"], tmp_path / "output", applications=applications)
    faults = [
        (row["group_id"], row["class"], row["record_count"])
        for row in list_findings(result)
        if row["code"] == "delivery" and row["severity"] != "info"
    ]
    assert faults == [("billing", "lost", 8)]


def test_it_needs_logs(capsys):
    assert cli.run(["init"]) == 2
    assert "--bootstrap-server" in capsys.readouterr().err


@pytest.mark.slow
def test_it_finds_the_id_in_protobuf_and_avro(spark, tmp_path):
    ids = [f"ORD-{number}".encode() for number in range(40)]
    broker = Broker(random.Random(0))
    # Each value is one string: field 1 in Protobuf, and after its doubled length in Avro.
    orders = [Rec(None, bytes([0x0A, len(id_)]) + id_) for id_ in ids]
    invoices = [Rec(None, bytes([2 * len(id_)]) + id_) for id_ in ids]
    relay(broker, "billing", orders, invoices)
    broker.write(tmp_path / "logs")
    (tmp_path / "order.proto").write_text('syntax = "proto3"; message Order { string id = 1; }')
    invoice = {"type": "record", "name": "Invoice", "fields": [{"name": "order", "type": "string"}]}
    (tmp_path / "invoice.avsc").write_text(json.dumps(invoice))
    formats = [
        {"topic": "billing-in", "schema": "order.proto", "message": "Order"},
        {"topic": "billing-out", "schema": "invoice.avsc"},
    ]
    (tmp_path / "audit.yaml").write_text(yaml.dump({"gate": {"records": {"formats": formats}}}))
    draft = run_init("--input", tmp_path / "logs", "--conf", tmp_path / "audit.yaml")
    assert read_entries(draft)["billing"]["by"] == {"input": "value.id", "output": "value.order"}
