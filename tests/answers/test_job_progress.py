"""The offsets in a pasted progress report of a Spark job, in the forms in which people get one."""

import json

import pytest

from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.mentions import find_mentions


def build_report(start, end):
    kafka = {"startOffset": start, "endOffset": end, "latestOffset": end, "numInputRows": 0}
    return {
        "id": "ad81d1e3",
        "timestamp": "2027-01-04T14:55:18.409Z",
        "durationMs": {"commitOffsets": 133, "latestOffset": 48, "triggerExecution": 2157},
        "sources": [
            {"description": "RateStreamV2", "startOffset": 5, "endOffset": 6},
            {"description": "FileStreamSource", "startOffset": None, "endOffset": {"logOffset": 2}},
            {"description": "KafkaV2[Subscribe[orders]]", **kafka},
        ],
    }


START, END = {"orders": {"0": 7, "1": 10}}, {"orders": {"0": 7, "1": 11, "2": 3}}
REPORT = build_report(START, END)
LOGGED = "27/01/04 14:55:20 INFO MicroBatchExecution: Streaming query made progress: " + json.dumps(
    REPORT, indent=2, separators=(",", " : ")
)
FORMS = {
    "json": json.dumps(REPORT),
    "sorted keys": json.dumps([REPORT, REPORT], sort_keys=True),
    "indented": json.dumps(REPORT, indent=4),
    "recent": json.dumps([REPORT, REPORT]),
    "listener": json.dumps({"event": "QueryProgressEvent", "progress": REPORT}),
    "dict": repr(REPORT),
    "strings": json.dumps(build_report(json.dumps(START), json.dumps(END))),
    "dict of strings": repr(build_report(repr(START), repr(END))),
    "log": LOGGED,
    "pod": "\n".join(f"[pod/driver/spark] {line}" for line in LOGGED.splitlines()),
    "json log": json.dumps({"level": "INFO", "msg": LOGGED}),
}


@pytest.mark.parametrize("form", FORMS)
def test_only_the_offsets_of_the_kafka_source_are_used(form):
    paste = read_paste(FORMS[form])
    assert paste.batches == [("orders", 1, 10, 11), ("orders", 2, None, 3), ("orders", 0, 7, 7)]
    mentions = find_mentions(paste, {"orders-0", "orders-1", "orders-2"})
    assert mentions.list_subjects() == ["orders-1@10", "orders-2@3", "orders-0@7"]
    assert not mentions.unused
    assert not paste.has_incomplete_report


@pytest.mark.parametrize("sort_keys", [False, True])
def test_a_report_whose_beginning_is_cut_off_gives_nothing_to_the_next(sort_keys):
    reports = [build_report({"orders": {"0": at}}, {"orders": {"0": at + 5}}) for at in (0, 10)]
    text = json.dumps([report["sources"][-1] for report in reports], sort_keys=sort_keys)
    rest = text[text.index("}}") + 2 :]
    assert read_paste(rest).batches[0] == ("orders", 0, 10, 15)


@pytest.mark.parametrize(
    "text",
    [
        json.dumps(build_report(START, {})),
        json.dumps(build_report(None, {"orders": {"0": -2}})),
        json.dumps(build_report(None, {"orders": {"0": 2**63 - 1}})),
        json.dumps(build_report(None, END)).partition('"2"')[0],
        json.dumps(REPORT).rpartition('"endOffset"')[0],
    ],
    ids=["no end", "negative", "huge", "cut in the end", "cut before the end"],
)
def test_a_report_whose_offsets_cannot_be_used_is_noticed(text):
    assert read_paste(text).has_incomplete_report


def test_the_first_batch_has_no_start():
    report = build_report(None, {"orders": {"0": 7}})
    assert read_paste(json.dumps(report)).batches == [("orders", 0, None, 7)]


def test_another_log_keeps_its_fields_of_the_same_names():
    record = {"msg": "copied partition orders-0", "startOffset": 12, "durationMs": 5}
    assert find_mentions(read_paste(json.dumps(record))).list_subjects() == ["orders-0@12"]
