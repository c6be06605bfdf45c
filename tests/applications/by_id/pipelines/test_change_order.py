"""Which of Debezium's changes is the newest of its key. `simulated_changes` explains the words."""

import random
from collections import defaultdict
from itertools import product
from pathlib import Path
from shutil import unpack_archive
from string import ascii_lowercase
from typing import NamedTuple

import pytest

from jobs import show
from pipeline.applications.by_id.match.upserts.key_states import KeyState
from pipeline.applications.by_id.match.upserts.upsert_totals import STATE_DOUBTS
from pipeline.applications.by_id.report.delivery_advice import DO_NOT_TRUNCATE
from schemas.gold import CURRENT
from tests.applications.by_id.pipelines.simulated_changes import (
    ChangeSink,
    make_sinks_of_release_1_5,
    parse_word,
)
from tests.applications.by_id.pipelines.simulated_connectors import OFFSETS
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night
from tests.applications.simulated import Broker

pytestmark = pytest.mark.slow


class Case(NamedTuple):
    """`faults` has the lost records by their open assumption, and `doubts` the number of keys in each state."""

    records: str
    rows: str
    arrived_count: int
    faults: dict | None = None
    doubts: dict | None = None
    settings: dict | None = None
    pending: str = ""


SNAPSHOTS = "a*9 a8 b*9 b7 c3=x c*9=x c3=x d4=x d*9=x d4=x e5 e*0 f6=x f*0=x g*9 g~7 h1 h2 h1 h2"
SNAPSHOT_ROWS = "a8 b*9 c3=x d*9=x e5 f6=x g*9 h2"
UNCLEAR = "a9 a4 b9 b4 c9 c4 c12 d5=x d5=y e5=x e*5=x f1 f2=x f*=x g2=x g*=x h1 h* i*=x i*=y"
UNCLEAR_ROWS = "a9 b4 c4 d5=x e5=x f1 g2=x h* i*=x"
CASES = {
    "snapshots": Case(SNAPSHOTS, SNAPSHOT_ROWS, 5, {"lost": "b7 e*0 g~7"}),
    "unclear": Case(
        UNCLEAR, UNCLEAR_ROWS, 3, {"lost": "c12"},
        {KeyState.DISORDERED: 2, KeyState.TIED: 2, KeyState.UNVERSIONED: 1},
    ),
    # The row of f is newer than the copy.
    "cut": Case(
        "a*9 d1 g*9 a7 b*9 b6 c*9 c8 d2 d1 d2 e10 e11 f12 g~5", "a*9 b*9 c8 d2 e10 f50 g*9", 3,
        {"is_new_change": "a7 b6 g~5", "lost": "e11"}, settings={"cut": 3},
    ),
    "own": Case("a9 a7 b9 b7 c5=x c5=y", "a9 b7 c5=x", 2, {"lost": "b9"}, settings={"form": "own"}),
    "truncated": Case("a1 b2 C3 !5 a6 / d4 e7", "a6 C3 e7", 4),
    "kept": Case(
        "a1 b2 c3 !5 a6 / d4 e7", "a6 b2 c3 d4 e7", 2, {"lost": "!5"}, {KeyState.MAYBE_TRUNCATED: 1}
    ),
}  # fmt: skip
FURTHER_CASES = {
    "flat": CASES["snapshots"]._replace(settings={"form": "flat"}),
    "flat_unclear": CASES["unclear"]._replace(settings={"form": "flat"}),
    "placed": CASES["snapshots"]._replace(settings={"columns": OFFSETS}),
    "placed_unclear": Case(
        UNCLEAR, UNCLEAR_ROWS, 3, {"lost": "c12 d5=y f*=x i*=y"}, {KeyState.DISORDERED: 2}, {"columns": OFFSETS}
    ),
    "placed_cut": Case(
        "a1 a2 a1 a2 b3", "a2 b3", 1, {"is_new_change": "a1"},
        settings={"columns": OFFSETS, "version": None, "cut": 1},
    ),
    "placed_kept": Case(
        "a1 b2 !5 c6 / d4 e7", "b2 c6 e7", 1, {"lost": "!5"}, {KeyState.MAYBE_TRUNCATED: 2},
        {"columns": OFFSETS, "version": None},
    ),
    "only_keys": Case("a1 !2 b3", "a1 b3", 1, {"no_newer_row": "!2"}, settings={"version": None}),
    "emptied": Case("a1 !2 b3 !5 / c4", "", 1),
    "resent": Case("a1 !2 b3 a1 !2", "b3", 1),
    "pending": Case("a1 b2 / c3", "c3", 1, pending="!4"),
    "ignored": Case("a1 !3 b4 / c2", "a1 b4 c2", 3, settings={"tombstones": "ignore"}),
}  # fmt: skip


def audit_sinks(spark, root, sinks, pending=()):
    broker = sinks[0].broker
    broker.now_ms += 10 * MAX_DELAY_MS
    for sink, records in pending:
        sink.read(records)
    return Night(spark, root, sinks, now_ms=broker.now_ms)


def list_faults(night, sink):
    faults = defaultdict(list)
    for row in night.all_findings[sink.name]:
        if row["status"] in CURRENT:
            (kind,) = row["open_assumptions"] or [row["class"]]
            faults[kind] += [sink.words[record[1:]] for record in row["records"]]
    return {kind: " ".join(words) for kind, words in faults.items()}


class AuditedCases:
    def __init__(self, spark, root, cases):
        broker = Broker(random.Random(0))
        self.cases, self.output = cases, str(root / "output")
        self.sinks = {
            topic: ChangeSink(broker, topic, case.records, case.rows, **case.settings or {})
            for topic, case in cases.items()
        }
        pending = [
            (self.sinks[topic], case.pending) for topic, case in cases.items() if case.pending
        ]
        self.night = audit_sinks(spark, root, list(self.sinks.values()), pending)

    def check(self, topic):
        case, sink = self.cases[topic], self.sinks[topic]
        doubt = max(row["obstacle_text"] or "" for row in self.night.rows[sink.name])
        assert bool(doubt) == bool(case.doubts), doubt
        for state, count in (case.doubts or {}).items():
            assert f"{STATE_DOUBTS[state].partition('{')[0]}{count} key" in doubt
        assert list_faults(self.night, sink) == (case.faults or {})
        assert self.night.count(sink.name, "input_arrived") == case.arrived_count


@pytest.fixture(scope="module")
def audited(spark, tmp_path_factory):
    return AuditedCases(spark, tmp_path_factory.mktemp("changes"), CASES)


@pytest.fixture(scope="module")
def further_audited(spark, tmp_path_factory):
    return AuditedCases(spark, tmp_path_factory.mktemp("changes"), FURTHER_CASES)


@pytest.mark.parametrize("topic", CASES)
def test_each_key_is_lost_arrived_or_in_doubt(audited, topic):
    audited.check(topic)


@pytest.mark.full
@pytest.mark.parametrize("topic", FURTHER_CASES)
def test_other_forms_and_declarations(further_audited, topic):
    further_audited.check(topic)


@pytest.mark.parametrize("topic", ["truncated", "kept"])
def test_the_answer_names_the_truncate(audited, capsys, topic):
    show.run(f"connect-{topic}", audited.output)
    answer = " ".join(capsys.readouterr().out.split())
    assert "TRUNCATE" in answer
    assert f"offset 3 of {topic}-0" in answer
    assert (DO_NOT_TRUNCATE in answer) == (topic == "kept")


def _make_history(rng, key):
    """Returns the records of one key. The last one has the row that the database has."""
    words, streamed = [], []
    for position in range(10, 10 * rng.randint(3, 7), 10):
        streamed.append(f"{key}{'~' * (rng.random() < 0.2)}{position}={position}")
        words.append(streamed[-1])
        if "~" not in words[-1] and rng.random() < 0.4:
            # The next change may be open during the snapshot.
            words.append(f"{key}*{position + rng.choice([3, 15])}={position}")
        if rng.random() < 0.3:
            words += streamed[-rng.randint(1, 3) :]
    return words


@pytest.mark.full
def test_random_histories_agree_with_the_database(spark, tmp_path):
    rng = random.Random(0)
    keys = map("".join, product(ascii_lowercase[:15], repeat=2))
    histories = {key: _make_history(rng, key) for key in keys}
    rows, wrong_keys = [], set()
    for key, words in histories.items():
        outdated = [
            word
            for word in words
            if "~" not in word and parse_word(word)[3] != parse_word(words[-1])[3]
        ]
        if outdated and rng.random() < 0.5:
            wrong_keys.add(key)
            rows.append(rng.choice(outdated))
        elif "~" not in words[-1]:
            rows.append(words[-1])
    starts = {key: rng.randrange(len(words)) for key, words in histories.items()}
    older = [word for key, words in histories.items() for word in words[: starts[key]]]
    newer = [word for key, words in histories.items() for word in words[starts[key] :]]
    broker = Broker(rng)
    whole = ChangeSink(broker, "whole", " ".join(older + newer), " ".join(rows))
    cut = ChangeSink(broker, "cut", " ".join(older + newer), " ".join(rows), cut=len(older))
    night = audit_sinks(spark, tmp_path, [whole, cut])

    def list_accused(sink):
        return {parse_word(word)[0] for word in " ".join(list_faults(night, sink).values()).split()}

    assert not night.list_obstacles(whole.name)
    assert list_accused(whole) == wrong_keys
    assert list_accused(cut) <= wrong_keys
    assert night.count(cut.name, "input_arrived") == len(histories) - len(wrong_keys)


@pytest.mark.full
def test_retention_hides_no_loss_of_an_earlier_night(spark, tmp_path):
    broker = Broker(random.Random(0))
    guarded = ChangeSink(broker, "guarded", "a*9 a7 b8", "a*9 b8")
    kept = ChangeSink(broker, "kept", "a1 !2 b3", "a1 b3")
    for _ in range(2):
        night = audit_sinks(spark, tmp_path, [guarded, kept])
        assert list_faults(night, guarded) == {"lost": "a7"}
        assert list_faults(night, kept) == {"lost": "!2"}
        broker.log_starts |= {("guarded", 0): 1, ("kept", 0): 1}


@pytest.mark.full
def test_the_false_proofs_of_release_1_5_end_and_real_ones_stay(spark, tmp_path):
    """Release 1.5.0 has written the archive. Never write it with newer code."""
    unpack_archive(Path(__file__).with_name("changes-1723cb12.tar.xz"), tmp_path)
    broker = Broker(random.Random(0))
    sinks = make_sinks_of_release_1_5(broker)
    broker.now_ms += MAX_DELAY_MS
    broker.log_starts |= {("expired", 0): 2, ("own", 0): 2}
    for _ in range(2):
        night = audit_sinks(spark, tmp_path, sinks)
        assert {sink.topic: list_faults(night, sink) for sink in sinks} == {
            "snapshot": {},
            "guarded": {"lost": "a7"},
            "fallen": {},
            "expired": {"highest_version_was_newest": "a*9"},
            "faulty": {"lost": "a9"},
            "own": {"lost": "a9"},
        }
        broker.log_starts["faulty", 0] = 2
