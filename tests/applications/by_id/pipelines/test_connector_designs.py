"""Versions, deletes, dead letters and starts. The sinks share their audits."""

import random
from collections import defaultdict
from pathlib import Path
from shutil import unpack_archive

import pytest

from jobs import show
from pipeline.applications.by_id.report.delivery_advice import DO_NOT_REPAIR_YET, KEEP_DELETED
from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.report.applications.delivery_gaps import UPDATES_NOT_CHECKED
from schemas.delivery import DeliveryObstacle
from schemas.gold import CURRENT
from tests.applications.by_id.pipelines.simulated_connectors import (
    BY_KEY,
    BY_VALUE,
    LSN,
    OFFSETS,
    Sink,
    make_sinks_of_release_1_4,
)
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night
from tests.applications.simulated import Broker

pytestmark = pytest.mark.slow

PAIR = {"input": ["key.payload.id", "key.payload.shop"], "output": ["id", "shop"]}
NOTHING = "offset < 0"


class Shop:
    def __init__(self, spark, root):
        self.spark, self.root = spark, root
        self.broker, self.sinks = Broker(random.Random(0)), {}

    def add(self, topic, *arguments, **settings):
        self.sinks[topic] = Sink(self.broker, topic, *arguments, **settings)
        return self.sinks[topic]

    def audit(self, **pending):
        self.broker.now_ms += 10 * MAX_DELAY_MS
        for topic, records in pending.items():
            self.sinks[topic].read(records)
        self.night = Night(
            self.spark, self.root, list(self.sinks.values()), now_ms=self.broker.now_ms
        )

    def list_faults(self, topic):
        """Returns the affected records by their open assumption, or by their class if they are proven."""
        sink, faults = self.sinks[topic], defaultdict(list)
        assert not self.night.list_obstacles(sink.name), self.night.rows[sink.name][0][
            "obstacle_text"
        ]
        for row in self.night.all_findings[sink.name]:
            if row["status"] in CURRENT:
                (kind,) = row["open_assumptions"] or [row["class"]]
                faults[kind] += [sink.words[offset] for *_, offset in row["records"]]
        return {kind: " ".join(words) for kind, words in faults.items()}

    def count(self, topic, side):
        (row,) = self.night.rows[self.sinks[topic].name]
        return {
            name.removeprefix(f"{side}_").removesuffix("_count"): count
            for name, count in row.items()
            if name.startswith(f"{side}_") and count
        }


@pytest.fixture(scope="module")
def shop(spark, tmp_path_factory):
    shop = Shop(spark, tmp_path_factory.mktemp("connectors"))
    # a and g were sent again, c and h are deleted, and f was created again after the copy.
    changes = "a1 a2 a1 b9 b10 c3 c~4 c- d5 d~6 d- e7 e~8 f11 f~12 g13 g14 g13 h15 h~16 i17"
    rows = "a2 b9 d5 e7 f50 g13 z60"
    shop.add("versions", changes, rows, upserts=True, by=PAIR, version=LSN)
    changes = "a1 a2 b3 b~4 b- b5 c6 a1 a2 b~4 b- b5 c7 d8 d~9 d- e10 e?"
    shop.add("resent", changes, "a2 b5 c6 d8 e10", OFFSETS, upserts=True, by=BY_VALUE).reject("e?")
    shop.add("keys", "a1 b2 b3 c4 c- d5 d-", "a1 b2 c4", upserts=True, by=BY_KEY)
    shop.add(
        "unique",
        "a1 b2 b~3 b- c4 d5 d- d6",
        "a1 z9",
        by=BY_KEY,
        deduplicates=True,
        tombstones="ignore",
    )
    letters = shop.add("letters", "z? a1 b? c2 d3 e4 f5", "a1 c2 f5", OFFSETS, max_pause="1m")
    letters.feed("g?").reject("z? b? b? c2 g?").reject("d3", topic="other")
    letters.reject("e4", **{"connector.name": "other"})
    shop.add("bare", "a1 b? c2 d3 e4", "a1 e4", OFFSETS).reject("b?", has_headers=False)
    shop.add("bare_ids", "a1 b? c2 d3", "a1", by=BY_VALUE).reject("b? c2", has_headers=False)
    shop.add("late", "a1 b2 c3", "c3", OFFSETS)
    shop.add("earliest", "a1 b2 c3", "c3", OFFSETS, starts="earliest")
    shop.add("filtered", "a1 b2 b-", "", by=BY_VALUE, where=NOTHING)
    shop.add("failed", "a1", "a1", OFFSETS, max_pause="1m").feed("b2 c?").reject("c?")
    shop.add("paused", "a1", "a1", OFFSETS).feed("b2")
    recreated = shop.add("recreated", "a1 b? c?", "d1 g4", OFFSETS).reject("b? c?")
    shop.broker.recreate("recreated")
    shop.broker.now_ms += MAX_DELAY_MS
    recreated.words.clear()
    recreated.read("d1 e2 f? g4").reject("f?")
    versioned = {"upserts": True, "by": BY_KEY, "version": LSN}
    shop.add("huge", "a1 b2 b3", f"a1 b{10**12}", **versioned)
    shop.add("raised", "a1 b2 b3", "a1 b50", OFFSETS, **versioned).words[1] = "b50"
    shop.audit(versions="g14")
    return shop


@pytest.mark.parametrize(
    ("topic", "faults"),
    [
        ("versions", {"lost": "b10 d- e~8", "no_unseen_tombstone": "i17"}),
        ("resent", {"lost": "c7 d-"}),
        ("keys", {"no_newer_row": "c-"}),
        ("unique", {"lost": "c4 d5", "keeps_deleted_keys": "b2"}),
        ("letters", {"lost": "d3 e4"}),
        ("bare", {"no_dead_letter": "b?", "lost": "b? c2 d3"}),
        ("bare_ids", {"lost": "d3"}),
        ("recreated", {"lost": "e2"}),
        ("late", {}),
        ("earliest", {"lost": "a1 b2"}),
    ],
)
def test_exactly_the_faulty_records_are_reported(shop, topic, faults):
    assert shop.list_faults(topic) == faults


@pytest.mark.parametrize(
    ("topic", "inputs", "outputs"),
    [
        (
            "versions",
            {"arrived": 3, "missing": 4, "pending": 1, "replaced": 13, "unchecked": 1},
            {"matched": 6, "unmatched": 1},
        ),
        ("resent", {"arrived": 3, "missing": 2, "replaced": 12, "dead_letter": 1}, {"matched": 5}),
        (
            "unique",
            {"arrived": 1, "missing": 3, "replaced": 2, "excluded": 2},
            {"matched": 1, "unmatched": 1},
        ),
        ("letters", {"arrived": 3, "missing": 2, "dead_letter": 3}, {"matched": 3}),
        ("bare_ids", {"arrived": 1, "missing": 1, "dead_letter": 2}, {"matched": 1}),
        ("late", {"arrived": 1, "before_start": 2}, {"matched": 1}),
        ("filtered", {"excluded": 3}, {}),
    ],
)
def test_each_record_and_row_is_in_one_count(shop, topic, inputs, outputs):
    assert (shop.count(topic, "input"), shop.count(topic, "output")) == (inputs, outputs)
    assert shop.night.count(f"connect-{topic}", "readable") == len(shop.sinks[topic].words)


@pytest.mark.parametrize(
    ("topic", "text"),
    [
        ("late", "starts: earliest"),
        ("filtered", "3 excluded by where"),
        ("keys", UPDATES_NOT_CHECKED),
        ("keys", DO_NOT_REPAIR_YET),
        ("unique", KEEP_DELETED),
        ("bare", "errors.deadletterqueue.context.headers.enable"),
    ],
)
def test_the_answer_says_what_was_not_compared(shop, capsys, topic, text):
    show.run(f"connect-{topic}", str(shop.root / "output"))
    answer = " ".join(capsys.readouterr().out.split())
    assert text in answer
    assert "CLEAR" not in answer


@pytest.mark.parametrize("name", ["connect-huge", "connect-raised"])
def test_a_version_that_no_newer_record_explains_is_a_doubt(shop, name):
    """The row of `raised` has the offset of an older record. The row f50 of `versions` is no doubt."""
    assert shop.night.list_obstacles(name) == {DeliveryObstacle.NO_MATCH}
    assert "version" in shop.night.rows[name][0]["obstacle_text"]
    assert not shop.night.findings[name]


def test_a_loss_in_a_table_names_no_defect_of_a_producer(shop):
    advice = shop.night.findings["connect-earliest"]["lost"]["advice"]
    assert not [
        ticket for ticket in ("KAFKA-19479", "KAFKA-9279", "KAFKA-17635") if ticket in advice
    ]


def test_an_unproven_stall_is_a_doubt_with_and_without_max_pause(shop):
    assert shop.list_faults("failed") == shop.list_faults("paused") == {"timestamp_is_arrival": ""}
    doubts = shop.night.result.summary["doubts"]
    stalled = {row["group_id"] for row in doubts if row["kind"] == DoubtKind.UNPROVEN_STALL}
    assert stalled == {"connect-failed", "connect-paused"}


@pytest.mark.full
def test_counters_ignored_deletes_and_wrong_declarations(spark, tmp_path):
    shop = Shop(spark, tmp_path)
    versioned = {"upserts": True, "by": BY_KEY, "version": LSN}
    changes = "z1 a1 a5 a- a2 b1 b5 b- b2 c1 c-"
    shop.add("counters", changes, "z1 a2 b5 c1", **versioned)
    shop.add("placed", changes, "z1 a2 b5 c1", OFFSETS, **versioned)
    shop.add("ignores", "a1 a~2 a- b3 b~4", "a1", tombstones="ignore", **versioned)
    expired = shop.add("expired", "a1 b2 a1", "a1 b2", OFFSETS, upserts=True, by=BY_KEY)
    shop.broker.log_starts[expired.log] = 1
    shop.add("journal", "a1 a2 a~3", "a1 a3", by=LSN)
    shop.add("misplaced", "a1 b? c2", "a1 c2", OFFSETS).reject("b?", partition=7)
    wrong = [
        shop.add("rounded", "a1000 b2345", "a1000 b2000", **versioned),
        shop.add("other_unit", "a1000 b2000", "a1 b2", **versioned),
        shop.add("other_keys", "a1 b2", "x1 y2", starts="earliest", **versioned),
        shop.add("no_field", "a1", "a1", **versioned | {"version": "value.lsn"}),
    ]
    shop.audit()
    assert shop.list_faults("counters") == {"no_newer_row": "b2 c-"}
    assert shop.list_faults("placed") == {"lost": "b2 c-"}
    assert shop.list_faults("ignores") == {}
    assert shop.list_faults("expired") == {"is_new_change": "a1"}
    assert shop.list_faults("journal") == {"lost": "a2"}
    assert shop.list_faults("misplaced") == {"no_dead_letter": "b?"}
    for sink in wrong:
        assert shop.night.list_obstacles(sink.name) == {DeliveryObstacle.NO_MATCH}
        assert not shop.night.findings[sink.name]


@pytest.mark.full
def test_later_nights_forget_neither_a_loss_nor_a_dead_letter(spark, tmp_path):
    shop = Shop(spark, tmp_path)
    starts = shop.broker.log_starts
    added = shop.add("added", "a1 b2 c? d3", "a1 d3", OFFSETS).reject("c?")
    del added.settings["dead_letters"]
    kept = shop.add("kept", "a1 b? c2 d? e3", "a1 c2 e3", OFFSETS).reject("b? d?")
    unseen = shop.add("unseen", "a1 b? c2", "a1 c2", OFFSETS).reject("b? b?")
    starts[unseen.letters] = 2
    late = shop.add("late", "a1 b2", "b2", by=BY_KEY)
    mistaken = shop.add("mistaken", "a1 b2", "b2", OFFSETS, starts="earliest")
    keys = shop.add("keys", "a1 b2 b- c3 c-", "a1 b2 c4", upserts=True, by=BY_KEY)
    unique = shop.add("unique", "a1 b2", "a1 b2", by=BY_KEY, deduplicates=True, tombstones="ignore")
    shop.audit()
    assert shop.list_faults("added") == {"lost": "b2 c?"}
    assert shop.list_faults("keys") == {"no_newer_row": "b- c-"}
    loss_id = shop.night.findings[added.name]["lost"]["finding_id"]

    added.settings |= {"dead_letters": added.letters[0], "starts": "earliest"}
    starts |= {added.log: 3, kept.log: 2, kept.letters: 2}
    kept.read("f4 g5").rows += " g5"
    unseen.read("d3 e4").rows += " e4"
    late.settings["starts"] = mistaken.settings.pop("starts")
    keys.read("c4")
    unique.read("b~3").rows = "a1"
    shop.audit()
    assert {topic: shop.list_faults(topic) for topic in shop.sinks} == {
        "added": {"lost": "b2"},
        "kept": {"lost": "f4"},
        # The letters were deleted before d3 was written, so its loss is exact.
        "unseen": {"no_dead_letter": "b?", "lost": "d3"},
        "late": {"lost": "a1"},
        "mistaken": {},
        "keys": {"lost": "b-"},
        "unique": {"keeps_deleted_keys": "b2"},
    }
    loss = shop.night.findings[added.name]["lost"]
    assert (loss["finding_id"], loss["status"]) == (loss_id, "open")


@pytest.mark.full
def test_the_false_proofs_of_release_1_4_end_and_a_real_one_stays(spark, tmp_path):
    """Release 1.4.0 has written the archive. Never write it with newer code."""
    unpack_archive(Path(__file__).with_name("sinks-659fb235.tar.xz"), tmp_path)
    shop = Shop(spark, tmp_path)
    shop.sinks = {sink.log[0]: sink for sink in make_sinks_of_release_1_4(shop.broker)}
    shop.broker.log_starts |= {("expired", 0): 4, ("faulty", 0): 2}
    shop.sinks["faulty"].reject("c3")
    shop.audit()
    statuses = {
        topic: [
            row["status"]
            for row in shop.night.all_findings[sink.name]
            if row["certainty"] == "proven"
        ]
        for topic, sink in shop.sinks.items()
    }
    assert statuses == {
        "deleted": ["ended"],
        "expired": ["ended"],
        "guarded": ["resolved"],
        "faulty": ["open"],
    }
    assert shop.list_faults("faulty") == {"lost": "b2"}
