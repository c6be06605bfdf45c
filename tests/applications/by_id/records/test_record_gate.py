"""`gate.records` on logs with one case in each topic; all cases of a copy share one audit."""

import html
import json
import shutil
from collections import Counter
from pathlib import Path

import junitparser
import pytest

from jobs import cli
from pipeline import audit
from pipeline.applications.by_id.read.topics.extent import SEVERAL_COPIES
from pipeline.applications.by_id.record_rules.suite import NOT_MEASURED
from pipeline.report import terminal
from pipeline.settings.config import load
from pipeline.storage import unfinished
from tests.support import builders
from tests.support.builders import ABORT, COMMIT, Rec, batch, marker
from tests.support.log_layout import LogDir, partition_metadata
from tests.support.recordings import recording
from tests.support.texts import has_parts

pytestmark = [pytest.mark.spark, pytest.mark.slow]
SECRET = b"private-payload-"
APPLICATION = "<b>app</b>"


def make_records(keys):
    return [Rec(SECRET + key.encode(), SECRET) for key in keys]


def make_batch(keys, offset=0):
    return batch(offset, make_records(keys), codec=builders.GZIP)


def make_txn(keys, offset, outcome, epoch=0, producer=1):
    writer = {"producer_id": producer, "producer_epoch": epoch}
    data = batch(offset, make_records(keys), transactional=True, base_sequence=0, **writer)
    return [data] if outcome is None else [data, marker(offset + len(keys), outcome, **writer)]


def write_restart(broker):
    """The application commits two keys, calls InitProducerId, and commits them again."""
    steps: list[bytes] = []
    for epoch in (0, 1):
        writer = {"producer_id": 7, "producer_epoch": epoch, "start_ms": builders.NOW_MS}
        open_states = (builders.ONGOING, builders.PREPARE_COMMIT)
        for state in (builders.EMPTY, *open_states, builders.COMPLETE_COMMIT):
            listed = [("restarted", 0)] if state in open_states else []
            value = builders.txn_value(state, partitions=listed, **writer)
            steps.append(builders.txn_entry(len(steps), APPLICATION, value))
    broker.segment("__transaction_state", 0, steps)
    broker.segment(
        "restarted", 0, make_txn("ab", 0, COMMIT, 0, 7) + make_txn("abc", 3, COMMIT, 1, 7)
    )


def run_audit(spark, root, rules, **settings):
    places = {"inputs": [str(root / "logs")], "output": str(root / "out")}
    return audit.run(spark, load(None, {**places, "gate.records": rules, **settings}))


def assert_answer(summary, name, outcome, expected):
    """`expected` is the number of ids for each kind of offence, or a name or number that the answer has to show."""
    (check,) = [check for check in summary["expectations"] if check["name"] == f"records.{name}"]
    assert check["outcome"] == outcome, check
    if isinstance(expected, str):
        assert has_parts(check["evidence"][0], expected)
        return
    offences = summary["records"]["comparisons"][check["name"]]
    assert {kind: offence["keys"] for kind, offence in offences.items()} == expected
    if outcome == "failed":
        assert any(f"{count} " in check["evidence"][0] for count in expected.values())


def build_rules(cases):
    rules = {"unique": [], "same_keys": []}
    for name, _, _ in cases:
        kind, _, rest = name.partition(".")
        topics, _, part = rest.partition(":by_")
        fields = ("topic",) if kind == "unique" else ("from", "to")
        rules[kind].append(dict(zip(fields, topics.split(":"), strict=True), by=part or "key"))
    return rules


RESTARTED = f"restarted: 2 ... {APPLICATION}"
STOPPED = [
    ("unique.restarted", "failed", RESTARTED),
    ("unique.orders", "passed", " 3 "),
    ("unique.orders:by_value", "failed", {"repeated": 1}),
    ("unique.spread", "failed", {"repeated": 1}),
    ("unique.deleted", "passed", " 2 "),
    ("unique.keyless", "unknown", "value.FIELD"),
    ("unique.keyless:by_record", "passed", {}),
    ("unique.empty", "unknown", "empty"),
    ("unique.blocked", "unknown", "blocked-0"),
    ("unique.lost_abort", "unknown", "lost_abort-0"),
    ("unique.trimmed_twice", "failed", {"repeated": 1}),
    ("unique.recreated", "unknown", "recreated"),
    ("unique.odrers", "unknown", "'orders'"),
    ("unique.xcluded", "unknown", "--topics"),
    ("same_keys.orders:retried", "passed", {}),
    ("same_keys.orders:restarted", "failed", RESTARTED),
    ("same_keys.orders:trimmed_twice", "failed", {"missing": 2, "repeated": 1}),
    ("same_keys.spread:trimmed_twice", "unknown", "offset 2"),
    (
        "same_keys.orders:other",
        "failed",
        {"extra": 1, "missing": 2},
    ),
    ("same_keys.orders:empty", "failed", {"missing": 3}),
    ("same_keys.orders:blocked", "unknown", "offset 1"),
    ("same_keys.orders:trimmed", "unknown", "offset 2"),
    ("same_keys.trimmed:orders", "unknown", "offset 2"),
    ("same_keys.orders:compacted", "unknown", {"missing": 2}),
    ("same_keys.orders:half", "unknown", "half-1"),
    ("same_keys.orders:cut", "unknown", "cut-0"),
    ("same_keys.orders:legacy", "unknown", "0.11"),
]
COUNTS = {
    "retried": 3,
    "deleted": 3,
    "empty": 0,
    "orders": 4,
    "spread": {"max": 1},
    "half": 3,
    "trimmed": {"min": 1},
}
COUNTED = [
    ("counts.retried", "passed", " 3 "),
    ("counts.deleted", "passed", " 3 "),
    ("counts.empty", "passed", " 0 "),
    ("counts.orders", "failed", " 4"),
    ("counts.spread", "failed", " 2 "),
    ("counts.half", "unknown", "half-1"),
    ("counts.trimmed", "passed", " 1 "),
]


@pytest.fixture(scope="module")
def stopped(spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("records")
    data, abort = make_txn("ab", 0, ABORT)
    logs = {
        "orders": [[make_batch("ab")], [make_batch("c")], []],
        "retried": [[data, abort, *make_txn("abc", 3, COMMIT, 1)]],
        "lost_abort": [[data, abort[:-1] + b"!", *make_txn("abc", 3, COMMIT, 1)]],
        "spread": [[make_batch("a")], [make_batch("a")]],
        "deleted": [[make_batch("a"), batch(1, [Rec(SECRET + b"a", None)]), make_batch("a", 2)]],
        "keyless": [[batch(0, [Rec(), Rec(headers=(("attempt", b"2"),))])]],
        "empty": [[]],
        "blocked": [[make_batch("a"), *make_txn("b", 1, None), make_batch("ac", 2)]],
        "other": [[make_batch("az")]],
        "trimmed": [[make_batch("c", 2)]],
        "trimmed_twice": [[make_batch("aa", 2)]],
        "compacted": [[make_batch("a"), make_batch("c", 2)]],
        "half": [[make_batch("ab")], [make_batch("c")]],
        "cut": [[make_batch("ab")]],
        "recreated": [[make_batch("a")], [make_batch("a")]],
        "legacy": [[make_batch("a")]],
        "xcluded": [[make_batch("a")]],
    }
    for node_id in (1, 2):  # A second replica doubles nothing.
        broker = LogDir(root / "logs", node_id)
        write_restart(broker)
        for topic, partitions in logs.items():
            for number, batches in enumerate(partitions):
                broker.segment(topic, number, batches)
        shutil.rmtree(broker.partition("half", 1))
        (broker.partition("recreated", 1) / "partition.metadata").write_bytes(
            partition_metadata("recreated", 1)
        )
        next(broker.partition("legacy", 0).glob("*.log")).write_bytes(builders.legacy_message(0))
        broker.log_ends["cut", 0] = 3
        broker.finish()
    unfinished.mark(str(root / "out"))
    return run_audit(
        spark, root, build_rules(STOPPED) | {"counts": COUNTS}, selection={"topics": "[!x]*"}
    )


@pytest.mark.parametrize(("name", "outcome", "expected"), STOPPED + COUNTED)
def test_stopped_brokers(stopped, name, outcome, expected):
    assert_answer(stopped.summary, name, outcome, expected)


def test_every_output_begins_with_the_failure(stopped, capsys):
    terminal.show(stopped, "text")
    first_lines = " ".join(" ".join(capsys.readouterr().out.splitlines()[:10]).split())
    checks = {check["name"]: check for check in stopped.summary["expectations"]}
    failure = checks["records.unique.restarted"]["evidence"][0]
    assert failure in first_lines
    assert has_parts(
        first_lines, f"restarted-0@3 ... producer 7 epoch 1 ... {APPLICATION} ... offset 6"
    )
    folder = Path(stopped.output_dir)
    assert f"`{failure}`" in "".join((folder / "summary.md").read_text().splitlines()[:10])
    page = (folder / "report.html").read_text()
    assert html.escape(failure) in page.partition("</section>")[0]
    assert APPLICATION not in page
    cases = {
        case.name: case
        for suite in junitparser.JUnitXml.fromfile(str(folder / "junit.xml"))
        for case in suite
    }
    assert cases["records.unique.restarted"].result[0].message == failure
    assert cases["records.unique.empty"].is_error


def test_a_doubt_about_both_replicas_is_listed_once(stopped):
    messages = stopped.summary["could_not_judge"]
    assert len(set(messages)) == len(messages) > 0


def test_no_key_or_value_is_stored(stopped):
    for file in Path(stopped.output_dir).parents[1].rglob("*"):
        assert file.is_dir() or SECRET not in file.read_bytes(), file


def test_a_finished_run_under_other_rules(stopped, tmp_path):
    output = shutil.copytree(Path(stopped.output_dir).parents[1], tmp_path / "out")
    settings = tmp_path / "audit.yaml"
    settings.write_text("gate: {records: {unique: [restarted, retried], counts: {orders: 3}}}")
    assert cli.run(["gate", "--output", str(output), "--conf", str(settings)]) == 1
    folder = output / "runs" / stopped.run_id
    summary = json.loads((folder / "summary.json").read_text())
    assert_answer(summary, "unique.restarted", "failed", RESTARTED)
    assert_answer(summary, "unique.retried", "unknown", NOT_MEASURED)
    assert_answer(summary, "counts.orders", "passed", " 3 ")
    (folder / "summary.md").unlink()
    cli.run(["report", "--output", str(output)])
    assert "records.unique.spread" in (folder / "summary.md").read_text()
    assert cli.run(["gate", "--output", str(output)]) == 1
    summary = json.loads((folder / "summary.json").read_text())
    assert summary["gate"]["records"] == stopped.summary["gate"]["records"]
    for case in STOPPED + COUNTED:
        assert_answer(summary, *case)


def test_a_finished_audit_clears_the_mark_of_a_killed_one(stopped):
    assert not unfinished.is_marked(str(Path(stopped.output_dir).parents[1]))


@pytest.mark.full
def test_high_watermarks_and_running_brokers(spark, tmp_path):
    running, follower = LogDir(tmp_path / "logs", 1), LogDir(tmp_path / "logs", 2)
    for topic, keys in {"orders": "abc", "behind": "ab", "level": "cba", "stale": "aa"}.items():
        running.segment(topic, 0, [make_batch(keys)])
    running.finish(clean=False, high_watermarks={("stale", 0): 0, ("level", 0): 0})
    follower.segment("unreplicated", 0, [make_batch("a"), make_batch("a", 1)])
    follower.finish(high_watermarks={("unreplicated", 0): 1})
    cases = [
        ("unique.stale", "failed", {"repeated": 1}),
        ("unique.unreplicated", "unknown", "high watermark"),
        (
            "same_keys.orders:behind",
            "unknown",
            {"missing": 1},
        ),
        ("same_keys.orders:level", "passed", {}),
    ]
    summary = run_audit(spark, tmp_path, build_rules(cases)).summary
    for case in cases:
        assert_answer(summary, *case)


@pytest.mark.full
@pytest.mark.parametrize(
    ("flaw", "names"),
    [
        pytest.param("two_copies", SEVERAL_COPIES, id="two_copies"),
        ("dump", "orders ... .log"),
        ("no_checkpoint", "replication-offset-checkpoint"),
        ("missing_broker", "orders ... other"),
    ],
)
def test_inputs_that_cannot_pass(spark, tmp_path, flaw, names):
    broker = LogDir(tmp_path / "logs" / "monday")
    broker.segment("orders", 0, [make_batch("ab")])
    if flaw == "missing_broker":
        broker.segment("other", 1, [make_batch("a")])
    if flaw != "no_checkpoint":
        broker.finish()
    if flaw == "two_copies":
        shutil.copytree(broker.path.parent, tmp_path / "logs" / "tuesday")
    if flaw == "dump":
        shutil.rmtree(broker.path)
        (tmp_path / "logs" / "dump.txt").write_text(
            "Dumping orders-0/00000000000000000000.log\nLog starting offset: 0\n"
            "baseOffset: 0 lastOffset: 0 count: 1 baseSequence: -1 lastSequence: -1 producerId: -1 producerEpoch: -1 "
            "partitionLeaderEpoch: 0 isTransactional: false isControl: false position: 0 CreateTime: 1795000000000 "
            "size: 70 magic: 2 compresscodec: none crc: 1 isvalid: true\n"
        )
    result = run_audit(spark, tmp_path, {"unique": "orders"})
    assert_answer(result.summary, "unique.orders", "unknown", names)
    assert result.exit_code == 3


@pytest.mark.full
def test_redaction_covers_rules_and_their_answers(spark, tmp_path):
    broker, topic = LogDir(tmp_path / "logs"), "payroll-store-changelog"
    write_restart(broker)
    broker.segment(topic, 0, [make_batch("aa")])
    broker.finish()
    result = run_audit(spark, tmp_path, {"unique": ["restarted", topic]}, redact=True)
    assert [check["outcome"] for check in result.summary["expectations"][:2]] == ["failed"] * 2
    assert cli.run(["gate", "--output", str(tmp_path / "out")]) == 1
    for file in Path(result.output_dir).iterdir():
        assert "payroll" not in file.read_text()
        assert APPLICATION not in file.read_text()


@pytest.mark.full
@pytest.mark.parametrize("number", ["01", "06", "14a", "41a"])
def test_counts_are_what_a_real_consumer_got(spark, tmp_path, number):
    truth = json.loads((recording(number) / "truth.json").read_text())
    consumed: Counter[str] = Counter()
    for partition in truth["serverFacts"]["partitions"]:
        if not partition["topic"].startswith("__"):
            consumed[partition["topic"]] += partition["readCommitted"]["count"]
    inputs = [str(recording(number) / "logs")]
    summary = run_audit(spark, tmp_path, {"counts": dict(consumed)}, inputs=inputs).summary
    assert {name: topic["records"] for name, topic in summary["records"]["topics"].items()} == dict(
        consumed
    )
