"""All rules read the same from a log, in whatever form it was pasted."""

import gzip
import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from jobs import cli
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.errors.client_errors import find_errors
from pipeline.answers.errors.defects import find_logged
from pipeline.answers.paste.events import read_paste
from pipeline.answers.paste.files import MAX_TEXT_BYTES, read_text_file
from pipeline.answers.texts.mentions import MentionedPlace, find_mentions, list_possible_ids
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.answers.texts.refusals import Refusal, find_refusals
from pipeline.answers.texts.resets import LoggedReset, Order, find_cut_resets, find_logged_resets
from pipeline.answers.texts.spark_errors import JobOffset, find_job_offsets
from pipeline.model.errors import UsageError
from pipeline.storage.tables.run_tables import RunTables
from tests.answers.paste_forms import FORMS, cut, plain, wrap
from tests.report.answered import list_codes
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, summary

CONSUMER = "[Consumer clientId=consumer-scan-loader-3, groupId=scan-loader]"
LEADER = "currentLeader=LeaderAndEpoch{leader=Optional[kafka:9092 (id: 1 rack: null)], epoch=0}"
FLINK_ID = "Source: Custom Source -> (Map, Sink: Unnamed)-5c1f09aa-1"
START = datetime(2026, 3, 4, 12, 59, 59, tzinfo=UTC)


def lost(offset):
    return (
        f"{CONSUMER} Fetch position FetchPosition{{offset={offset}, {LEADER}}} is out of range for partition "
        "orders-0, resetting offset"
    )


def continued(offset):
    return f"{CONSUMER} Resetting offset for partition orders-0 to position FetchPosition{{offset={offset}, {LEADER}}}."


def add_times(*messages, start=START, step_s=0.35):
    return [
        (start + timedelta(seconds=step_s * index), message)
        for index, message in enumerate(messages)
    ]


def list_resets(text):
    return [
        (reset.offset, reset.next_offset, reset.order)
        for reset in find_logged_resets(read_paste(text))
    ]


LOG = add_times(
    lost(100),
    continued(200),
    lost(400),
    continued(500),
    f"Transaction KafkaTransactionState [transactionalId={FLINK_ID}, producerId=16, epoch=1] is open",
    "Out of order sequence number for producer 7 at offset 9 in partition pay-1: 0 (incoming seq. number), "
    "5 (current end sequence number)",
    "Partition views-2's offset was changed from 390 to 5, some data may have been missed",
    "Truncating the cache to offset zero",
    "The pool is below high watermark",
)


def assert_is_read(text):
    paste = read_paste(text)
    assert find_logged_resets(paste) == [
        LoggedReset("scan-loader", "orders", 0, 100, 200),
        LoggedReset("scan-loader", "orders", 0, 400, 500),
    ]
    assert not find_cut_resets(paste)
    assert find_refusals(paste) == [Refusal("pay", 1, 7, 9, 0, 5)]
    assert find_job_offsets(paste) == [JobOffset("views", 2, 390, seen_end=5)]
    assert [defect.id for defect in find_logged(paste)] == ["KAFKA-15591"]
    assert {error.names[0] for error in find_errors(paste)} >= {"OutOfOrderSequenceException"}
    mentions = find_mentions(paste)
    assert mentions.list_subjects() == [
        *(f"orders-0@{offset}" for offset in (100, 400, 200, 500)),
        "pay-1",
        "views-2",
        f"{FLINK_ID} producer 16 epoch 1",
        "scan-loader",
        "producer 7",
    ]
    assert not mentions.unused


@pytest.mark.parametrize("name", FORMS)
def test_each_form_is_read_in_both_directions(name):
    assert_is_read(FORMS[name](LOG))
    assert_is_read(FORMS[name](LOG[::-1]))


@pytest.mark.parametrize("fold", [wrap, cut])
def test_a_log_is_read_at_any_width(fold):
    for width in range(60, 220, 3):
        assert_is_read(fold(plain, width)(LOG))


@pytest.mark.parametrize(
    "form", ["\n".join, lambda messages: plain(add_times(*messages, step_s=0))]
)
def test_an_order_that_no_times_show_is_not_called_known(form):
    messages = [lost(100), continued(200), lost(400), continued(500)]
    assert list_resets(form(messages)) == [(100, 200, Order.AS_PASTED), (400, 500, Order.AS_PASTED)]
    assert list_resets(form(messages[::-1])) == [
        (400, None, Order.UNKNOWN),
        (100, None, Order.UNKNOWN),
    ]


def test_a_viewer_may_reverse_only_the_lines_whose_times_differ():
    newer = add_times(lost(400), continued(500), start=START + timedelta(seconds=9), step_s=0)
    older = add_times(lost(100), continued(200), step_s=0)
    assert list_resets(plain(newer + older)) == [
        (100, None, Order.UNKNOWN),
        (400, None, Order.UNKNOWN),
    ]


def test_overlapping_resets_of_one_client_id_are_not_paired():
    log = add_times(lost(100), lost(400), continued(200), continued(500))
    assert list_resets(plain(log)) == [(100, None, Order.MIXED), (400, None, Order.MIXED)]
    retry = add_times(lost(100), lost(100), continued(200))
    assert list_resets(plain(retry)) == [(100, 200, Order.KNOWN)]


def test_a_log_without_dates_passes_midnight():
    log = add_times(lost(100), continued(200), start=START.replace(hour=23), step_s=2)
    for entries in (log, log[::-1]):
        assert list_resets(FORMS["time of day"](entries)) == [(100, 200, Order.KNOWN)]


@pytest.mark.parametrize(
    "text",
    [
        plain(add_times(lost(100), continued(200), step_s=86_400)),
        plain(add_times(continued(200), lost(100))),
        plain(add_times(lost(100), continued(200).replace("loader-3", "loader-4"))),
        plain(add_times(lost(100), continued(200).partition("0, ")[0])),
        f"a-1 | {plain(LOG[:1])}\na-2 | {plain(LOG[1:2])}",
        f"==> a.log <==\n{plain(LOG[:1])}\n\n==> b.log <==\n{plain(LOG[1:2])}",
    ],
    ids=["next day", "earlier", "other client", "cut number", "other container", "other file"],
)
def test_an_unrelated_line_does_not_end_a_reset(text):
    assert list_resets(text) == [(100, None, Order.KNOWN)]


def test_a_defect_is_not_made_of_two_lines_without_times():
    assert not find_logged(
        read_paste(
            "Truncating partition orders-0 to offset 5 as asked\nThe pool is below high watermark"
        )
    )


def test_an_exact_error_does_not_hide_a_general_one_of_another_event():
    exact = "ERROR TimeoutException: Topic a not present in metadata after 60000 ms."
    errors = find_errors(read_paste(f"{exact}\nERROR TimeoutException"))
    assert [error.names[0] for error in errors] == ["Timeout before a send", "TimeoutException"]


def test_a_stack_trace_stays_with_its_container():
    paste = read_paste("a-1 | ERROR first\nb-1 | INFO second\na-1 | Caused by: third")
    assert [event.lines for event in paste.events] == [
        ("ERROR first", "Caused by: third"),
        ("INFO second",),
    ]


def test_the_fields_and_the_stack_trace_of_a_record_count():
    record = {"level": "error", "msg": "failed", "topic": "a", "partition": 1, "offset": 5}
    paste = read_paste(json.dumps(record | {"error": {"stack": "x\nProducerFencedException"}}))
    assert find_mentions(paste).failed == {MentionedPlace("a", 1, 5)}
    assert [error.names[0] for error in find_errors(paste)] == ["ProducerFencedException"]


@pytest.mark.parametrize(
    "text",
    [
        "[" * 5000,
        '{"a":' * 600 + '"b"' + "}" * 600,
        '{"message": "\\ud800',
        'time,message\n"',
        "[]",
    ],
    ids=len,
)
def test_a_broken_export_does_not_hide_the_next_lines(text):
    assert_is_read(f"{text}\n{plain(LOG)}")


@pytest.mark.parametrize(
    "text",
    ["transactional.id = {}", "is transactionalId={} fenced?", "[Producer transactionalId={}] x"],
)
def test_the_run_decides_where_an_id_ends(text):
    paste = read_paste(text.format(FLINK_ID))
    ids = list_possible_ids(paste) & {"Source", FLINK_ID}
    assert find_mentions(paste, ids=ids).list_subjects() == [FLINK_ID]


@pytest.fixture(scope="module")
def output(tmp_path_factory):
    folder = stored_output.write(
        tmp_path_factory.mktemp("output"), stored_output.tables(), summary()
    )
    Path(folder, "runs", RUN_ID).mkdir(parents=True)
    Path(folder, "runs", RUN_ID, "findings.jsonl").touch()
    return folder


def test_a_line_without_an_answer_is_quoted_without_its_password(output, capsys):
    assert (
        cli.run(["show", 'PlainLoginModule required password="planted";', "--output", output]) == 2
    )
    message = capsys.readouterr().err
    assert "PlainLoginModule" in message
    assert "planted" not in message


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        (plain(add_times(lost(500), continued(30))), "logged_beyond_end"),
        (lost(500), "logged_reset"),
        (plain(add_times(lost(100), lost(400), continued(200))), "mixed_resets"),
        (plain(add_times(lost(100)[:150], continued(200)[:150])), "cut_reset"),
        (f"{continued(200)}\n{lost(100)}", "unknown_order"),
        (f"{lost(100)}\n{continued(200)}", "order_as_pasted"),
        ("Is partition orders-0 hit by KAFKA-17507?", "named_defect"),
    ],
    ids=lambda text: text[-20:],
)
def test_the_answer_says_what_the_text_leaves_open(output, text, kind):
    copies = open_copies(RunTables(output, RUN_ID), summary(), ())
    assert kind in list_codes(*answer_text(copies, read_paste(text)))


@pytest.mark.parametrize("is_long", [False, True])
def test_a_long_text_is_announced(output, tmp_path, monkeypatch, capsys, is_long):
    text = plain(LOG)
    (tmp_path / "log").write_text(text)
    monkeypatch.setattr(cli, "_LONG_TEXT", len(text) // 2 if is_long else 2 * len(text))
    cli.run(["show", "--from", str(tmp_path / "log"), "--output", output])
    assert ("searching a long text" in capsys.readouterr().err) == is_long


def test_a_ticket_alone_is_answered_but_not_its_number(output, capsys):
    assert cli.run(["show", "KAFKA-17507", "--output", output]) == 0
    assert "explain KAFKA-17507" in capsys.readouterr().out
    assert cli.run(["show", "17507", "--output", output]) == 2
    assert "KAFKA-17507" not in capsys.readouterr().out


@pytest.mark.parametrize(
    "store",
    [
        gzip.compress,
        lambda content: bytes(MAX_TEXT_BYTES + 5) + content,
        lambda content: gzip.compress(bytes(5000) + content),
        lambda content: content.replace(b"\n", b"\n" + bytes(512), 1),
        lambda content: content.decode().encode("utf-16"),
        lambda content: b"INFO key=a\0b was read\n" + content,
        lambda content: content + b"\nINFO value=\0\0\0\0\x01\x02a\0",
    ],
)
def test_a_rotated_log_is_read(tmp_path, store):
    (tmp_path / "log").write_bytes(store(plain(LOG).encode()))
    assert_is_read(read_text_file(str(tmp_path / "log")))


@pytest.mark.parametrize(
    ("content", "part"),
    [
        (gzip.compress(b"text")[:-5], "gzip"),
        (gzip.compress(b"x" * (1 << 20)) * 17, "16 MiB"),
        (bytes(11) + b"\x50" + bytes(4) + b"\x02text", "--input"),
        (bytes(100), "--input"),
        (b"PK\x03\x04text", "--input"),
        (b"PAR1\x15\x00\x15text", "--input"),
    ],
    ids=["cut", "large", "segment", "hole", "zip", "parquet"],
)
def test_a_file_without_a_readable_log_is_refused(tmp_path, content, part):
    (tmp_path / "log").write_bytes(content)
    with pytest.raises(UsageError, match=part):
        read_text_file(str(tmp_path / "log"))
