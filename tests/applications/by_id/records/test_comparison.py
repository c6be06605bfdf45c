"""The comparison of pipelines by id, and losses of running relays. All cases share one audit."""

from collections import defaultdict
from functools import partial

import pytest

from pipeline import audit
from pipeline.applications.by_id.fates import (
    ComparisonSign,
    FaultCandidate,
    InputFate,
    OutputFate,
    RecordFault,
)
from pipeline.applications.by_id.match.comparison import compare
from pipeline.applications.by_id.read.payloads.identity import hash_columns
from pipeline.applications.by_id.read.tables.offsets import reduce_to_blocks
from pipeline.applications.by_id.request import RESENT, LogWindow, Request
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.applications.by_id.records.test_record_gate import assert_answer, run_audit
from tests.support import builders
from tests.support.builders import ABORT, COMMIT, Rec
from tests.support.log_layout import LogDir

pytestmark = [pytest.mark.spark, pytest.mark.slow]
TALLIES = (InputFate.DUPLICATE, InputFate.WITHOUT_ID, *OutputFate)
"""These only make the counts add up, and decide nothing."""
HASH_KEY = bytes(32)

# A letter is an event, `-` a tombstone and `?` no JSON. A capital is aborted by the marker `!`. Brackets enclose what
# is due. A fault is written with its offsets, where `>` means the output and `~` not exact. Other fates have a count.
# `*` is a damaged marker.
PIPELINES = [
    ("abc", "cab", {}, "due 3"),
    ("abcdef", "adde", {}, "due 6, lost 1-2, lost 5-5, repeated 3-3, repeated >2-2"),
    ("ab", "abxx", {}, "due 2, repeated >3-3, unexpected >2-2"),
    ("a[bc]de", "x[bd]y", {}, "due 2, lost 2-2, pending 2"),
    ("ab[c]", "aab[bc]c", {}, "due 1, repeated 1-1, repeated >3-3"),
    ("aBC!d", "ad", {}, "due 2"),
    ("aBC!d", "abcd", {}, "aborted 1-2, due 2"),
    ("A!a", "a", {}, "due 1"),
    ("[A!]a", "a", {}, "pending 1"),
    ("A!a", "aa", {}, "aborted ~0-0, due 1, resent 2-2, resent >1-1"),
    ("[a]B", "ab", {}, "due 1"),
    ("aB*C!", "ab", {}, "due 1, undecoded 2"),
    ("aab", "aba", {}, "due 3, shared_id 1"),
    ("baa", "ba", {}, "due 3, lost ~1-1, maybe_lost ~1-2, shared_id 1"),
    (
        "[baca]a",
        "bca",
        {},
        "due 4, lost ~1-1, maybe_lost ~1-1, maybe_lost ~3-3, pending 1, shared_id 2",
    ),
    ("baa", "b", {}, "due 3, lost 1-2, shared_id 1"),
    (
        "aab",
        "aaab",
        {},
        "due 3, maybe_repeated >~0-2, maybe_repeated ~0-1, repeated >~2-2, repeated ~0-0, shared_id 1",
    ),
    ("AA!b", "ab", {}, "aborted ~0-0, due 1, maybe_aborted ~0-1"),
    ("a[a]", "a", {}, "ambiguous 1, due 1, shared_id 1"),
    ("[a]aa", "aa", {}, "ambiguous 1, due 1, pending 2, shared_id 2"),
    ("[a]aa", "aaa", {}, "due 1, pending 2, shared_id 2"),
    ("abcde", "ce", {"started_by": 5}, "before_start 2, due 5, lost 3-3"),
    ("abc", "c", {"started_by": 1}, "before_start 1, due 3, lost 1-1"),
    (
        "abca",
        "ca",
        {"started_by": 4},
        "before_start 1, before_start ~1, due 4, maybe_lost ~0-0, maybe_lost ~3-3, shared_id 1",
    ),
    ("abc", "b", {"bounds": (0, 1)}, "due 3"),
    (
        "abc",
        "aabccc",
        {"bounds": (2, 2)},
        "due 3, lost 1-1, maybe_repeated >~3-5, repeated 2-2, repeated >~5-5",
    ),
    ("aB!c", "aaab", {"bounds": (1, None)}, "aborted 1-1, due 2, lost 3-3"),
    ("a-", "a", {}, "due 2, lost 1-1"),
    ("a-", "a", {"ignores_tombstones": True}, "due 1, unchecked 1"),
    ("a?", "a??", {}, "due 1, undecoded 1, undecoded >2"),
    ("a", "a", {"unread": 2}, "due 1, undecoded >2"),
    ("a", "", {"ids": "axyzz"}, "due 1, repeated >1, unexpected >3"),
    ("abc-", "", {"ids": "accc"}, "due 3, lost 1-1, repeated 2-2, repeated >2, unchecked 1"),
    (
        "[aB!cd]e",
        "",
        {"offsets": [0, 0, 1]},
        "aborted 1-1, due 3, lost 3-4, pending 1, repeated 0-0",
    ),
]

# Each relay reads `abcdef`. It commits offset 2 with the output `a`, and offset 4 with `c`.
RELAYS = {
    "lossy": {"settled_missing": 2, "missing": 2},
    "writing": {"settled_missing": 2, "missing": 2},
    "copied_early": {"settled_missing": 1, "missing": 4},
    "blocked": {"settled_missing": 1, "missing": 4},
    "rewound": {"settled_missing": 1, "missing": 3},
    "stateful": {"missing": 4},
    "helped": {"missing": 3},
}


def make_event(letter):
    return Rec(b"k", {"-": None, "?": b"{"}.get(letter, b'{"id": "%s"}' % letter.lower().encode()))


class Logs:
    """Topics with one partition, and one record in each batch."""

    def __init__(self):
        self.batches, self.sequences = defaultdict(list), defaultdict(int)
        self.now_ms = builders.NOW_MS

    def append(self, topic, record, producer_id=None):
        writer = {}
        if producer_id:
            writer = {"producer_id": producer_id, "producer_epoch": 0, "transactional": True}
            writer["base_sequence"] = self.sequences[topic, producer_id]
            self.sequences[topic, producer_id] += 1
        log = self.batches[topic]
        log.append(builders.batch(len(log), [record], timestamp_ms=self.now_ms, **writer))
        self.now_ms += 1

    def end(self, topic, outcome, producer_id):
        log, writer = self.batches[topic], {"producer_id": producer_id, "producer_epoch": 0}
        log.append(builders.marker(len(log), outcome, timestamp_ms=self.now_ms, **writer))

    def write_events(self, topic, text):
        for letter in text.replace("[", "").replace("]", ""):
            if letter in "!*":
                self.end(topic, ABORT, 99)
                if letter == "*":
                    self.batches[topic][-1] = self.batches[topic][-1][:-1] + b"\xff"
            else:
                self.append(topic, make_event(letter), 99 if letter.isupper() else None)

    def commit(self, name, offset, producer_id=None):
        record = Rec(builders.offset_key(name, f"{name}.in", 0), builders.offset_value(offset))
        self.append(OFFSETS_TOPIC, record, producer_id)

    def note_state(self, name, producer_id, start_ms, state, topics=()):
        self.now_ms += 1
        value = builders.txn_value(
            state,
            producer_id=producer_id,
            producer_epoch=0,
            partitions=[(topic, 0) for topic in topics],
            start_ms=start_ms,
            last_update_ms=self.now_ms,
        )
        self.append(TXN_TOPIC, Rec(builders.txn_key(name), value))

    def relay(self, name, producer_id, offset, letter):
        self.now_ms += 60_000
        topics = [OFFSETS_TOPIC, f"{name}.out", *["store-changelog"] * (name == "stateful")]
        note_state = partial(self.note_state, name, producer_id, self.now_ms)
        note_state(builders.ONGOING, topics)
        for topic in topics[1:]:
            self.append(topic, make_event(letter), producer_id)
        self.commit(name, offset, producer_id)
        note_state(builders.PREPARE_COMMIT, topics)
        for topic in topics:
            self.end(topic, COMMIT, producer_id)
        note_state(builders.COMPLETE_COMMIT)


def write_logs(folder):
    logs = Logs()
    for number, (read, written, *_) in enumerate(PIPELINES):
        logs.write_events(f"in{number}", read)
        logs.write_events(f"out{number}", written)
    for producer_id, name in enumerate(RELAYS, 1):
        logs.write_events(f"{name}.in", "abcdef")
        logs.note_state(name, producer_id, -1, builders.EMPTY)
        logs.relay(name, producer_id, 2, "a")
        if name == "blocked":
            logs.write_events("blocked.out", "X")
        logs.relay(name, producer_id, 4, "c")
    logs.append("writing.out", make_event("e"), 2)
    del logs.batches["copied_early.out"][2:]
    logs.commit("rewound", 2)
    logs.write_events("helped.out", "b")
    broker = LogDir(folder)
    for topic, batches in logs.batches.items():
        broker.segment(topic, 0, batches)
    broker.finish(clean=False)


def hash_rows(spark, ids):
    rows = [
        (*halves, None, None)
        for halves in hash_columns([list(ids)], "id", HASH_KEY).values.tolist()
    ]
    ddl = "hash_high bigint, hash_low bigint, hash_written bigint, remark string, field_hashes array<bigint>"
    return make_local_frame(spark, rows, ddl)


def make_request(run, number, *, started_by=0, unread=0, ids=None, offsets=None, **options):
    def make_window(topic, text, unread=0):
        (log,) = [replica for replica in run.replicas if replica.topic == topic]
        read = range(log.log_end_offset + unread)
        due = range(text.index("["), text.index("]") - 1) if "[" in text else read
        return LogWindow(log.replica_id, topic, 0, read, due, by="value.id", started_by=started_by)

    read, written, *_ = PIPELINES[number]
    if ids:
        options["row_hashes"] = hash_rows(run.spark, ids)
    elif offsets:
        rows = [(f"in{number}", 0, offset) for offset in offsets]
        table = make_local_frame(run.spark, rows, "topic string, partition int, offset bigint")
        options["offset_blocks"] = reduce_to_blocks(table, is_pinned=False)
    else:
        options["outputs"] = [make_window(f"out{number}", written, unread)]
    return Request([make_window(f"in{number}", read)], **options)


@pytest.fixture(scope="module")
def audited(spark, tmp_path_factory):
    """Returns the summary and the rows of the comparison."""
    root, rows, reach_verdict = tmp_path_factory.mktemp("comparison"), [], audit.reach_verdict

    def compare_first(run, *arguments):
        requests = [make_request(run, number, **case[2]) for number, case in enumerate(PIPELINES)]
        rows.extend(compare(run, requests, HASH_KEY).collect())
        return reach_verdict(run, *arguments)

    write_logs(root / "logs")
    rules = [{"from": f"{name}.in", "to": f"{name}.out", "by": "value"} for name in RELAYS]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(audit, "reach_verdict", compare_first)
        return run_audit(spark, root, {"same_keys": rules}).summary, rows


def describe(row):
    has_offsets = row.fate in (*RecordFault, *FaultCandidate) and row.topic
    amount = f"{row.first_offset}-{row.last_offset}" if has_offsets else row.record_count
    fate = RESENT if (row.fate, row.remark) == (RecordFault.REPEATED, RESENT) else row.fate
    return f"{fate} {'>' * row.is_output}{'~' * (not row.is_exact)}{amount}"


@pytest.mark.parametrize(
    "number", range(len(PIPELINES)), ids=[f"{case[0]} to {case[1]}" for case in PIPELINES]
)
def test_the_fates_of_records(audited, number):
    rows = [
        row
        for row in audited[1]
        if row.request == number
        and row.fate not in (ComparisonSign.DELIVERED, ComparisonSign.AHEAD, *TALLIES)
    ]
    assert ", ".join(sorted(map(describe, rows))) == PIPELINES[number][3]


@pytest.mark.parametrize(("name", "offences"), RELAYS.items(), ids=list(RELAYS))
def test_only_a_complete_transaction_of_the_only_writer_proves_a_loss(audited, name, offences):
    outcome = "failed" if "settled_missing" in offences else "unknown"
    assert_answer(audited[0], f"same_keys.{name}.in:{name}.out:by_value", outcome, offences)
