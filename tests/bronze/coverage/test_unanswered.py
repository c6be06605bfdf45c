"""The verdict is unknown only if the copy raises a question that it cannot answer."""

import shutil
from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from pipeline.model.errors import UsageError
from pipeline.model.summary import Summary
from pipeline.model.verdict import Verdict
from pipeline.settings.sections import Selection
from pipeline.settings.suppressions import load
from tests.spark.audits import run_audit
from tests.support import builders
from tests.support.doubts import extract_facts
from tests.support.log_layout import LogDir
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow]
NOW_MS = 1_800_000_000_000


def _list_doubts(summary: Summary) -> list[tuple[DoubtKind, list[str]]]:
    return [(doubt.kind, extract_facts(doubt.message)) for doubt in read_doubts(summary)]


def _judge(
    spark: SparkSession, tree: Path, output: Path
) -> tuple[Verdict, list[tuple[DoubtKind, list[str]]]]:
    result = run_audit(spark, tree, output)
    return result.verdict, _list_doubts(result.summary)


def test_a_missing_broker_is_asked_for_where_nobody_else_has_its_partitions(
    spark: SparkSession, tmp_path: Path
) -> None:
    tree = shutil.copytree(recording("20a") / "logs", tmp_path / "in")
    (tmp_path / "ticket.txt").write_text("[2026-11-26 02:10:00,000] ERROR of orders-0\n")
    assert run_audit(spark, tmp_path / "ticket.txt", tmp_path / "out").verdict is Verdict.UNKNOWN
    first = run_audit(spark, tree, tmp_path / "out")  # A text binds the output to no cluster.
    assert (first.verdict, first.summary["could_not_judge"]) == (Verdict.FAILED, [])
    assert first.summary["coverage"]["missing_brokers"] == []
    shutil.rmtree(tree / "broker-2")
    second = run_audit(spark, tree, tmp_path / "out")
    assert second.summary["could_not_judge"] == []
    assert second.summary["coverage"]["missing_brokers"] == [2]
    assert second.summary["coverage"]["missing_since_run"] == first.run_id
    shutil.rmtree(tree / "broker-3")
    verdict, reasons = _judge(spark, tree, tmp_path / "out")
    assert verdict is Verdict.UNKNOWN
    assert reasons == [
        (DoubtKind.ABSENT_PARTITION, ["s-topic-1", "2"]),
        (DoubtKind.MISSING_BROKER, ["3", second.run_id, "s-topic-1"]),
        # The first run has proven two hangs there, and the LSO that the older one pins.
        *((DoubtKind.LOST_PROOF, ["s-topic-1", offset]) for offset in ("2", "3", "2")),
    ]


@pytest.mark.full
def test_a_run_over_some_topics_does_not_tell_what_brokers_had(
    spark: SparkSession, tmp_path: Path
) -> None:
    log = LogDir(tmp_path / "in" / "1", 1)
    for topic in ("a", "b"):
        log.segment(topic, 0, [builders.batch(0)])
    log.finish()
    other = LogDir(tmp_path / "in" / "2", 2)
    for partition, topic in enumerate(("a", "b"), 1):
        other.segment(topic, partition, [builders.batch(0)])
    other.finish()
    out, some = tmp_path / "out", {"selection": Selection(topics="a")}
    whole = run_audit(spark, tmp_path / "in", out)
    assert run_audit(spark, tmp_path / "in", out, **some).verdict is Verdict.PASSED
    shutil.rmtree(tmp_path / "in" / "2")
    lost = (DoubtKind.MISSING_BROKER, ["2", whole.run_id, "a-1", "b-2"])
    assert _judge(spark, tmp_path / "in", out) == (Verdict.UNKNOWN, [lost])
    part = run_audit(spark, tmp_path / "in", out, **some)
    assert _list_doubts(part.summary) == [(DoubtKind.MISSING_BROKER, ["2", whole.run_id, "a-1"])]
    with pytest.raises(UsageError, match=r"--transactional-id x .*__transaction_state"):
        run_audit(spark, tmp_path / "in", out, selection=Selection(transactional_id="x"))


@pytest.mark.full
def test_a_broker_that_proved_a_loss_is_asked_for(spark: SparkSession, tmp_path: Path) -> None:
    """Its partitions are elsewhere too, but only its own replica holds what the others lost."""
    tree = shutil.copytree(recording("23") / "logs", tmp_path / "in")
    assert _judge(spark, tree, tmp_path / "out") == (Verdict.FAILED, [])
    away = shutil.move(tree / "broker-2", tmp_path / "broker-2")
    for _ in range(2):
        verdict, reasons = _judge(spark, tree, tmp_path / "out")
        assert verdict is Verdict.UNKNOWN
        assert reasons == [(DoubtKind.LOST_PROOF, ["u-topic-0", "7", "2"])]
    answered = tmp_path / "suppressions.yaml"
    answered.write_text(
        "suppressions:\n  - {code: replica_divergence, scope: {topic: u-topic}, reason: r, owner: o, "
        "expires: 2030-01-31}\n"
    )
    suppressed = run_audit(
        spark, tree, tmp_path / "out", suppressions=load(str(answered)), now_ms=NOW_MS
    )
    assert (suppressed.verdict, suppressed.summary["could_not_judge"]) == (Verdict.PASSED, [])
    assert [suppression["state"] for suppression in suppressed.summary["suppressions"]] == ["used"]
    shutil.copytree(tree / "broker-3" / "u-topic-0", Path(away) / "u-topic-0", dirs_exist_ok=True)
    shutil.move(away, tree / "broker-2")
    assert _judge(spark, tree, tmp_path / "out") == (Verdict.PASSED, [])


def test_an_open_transaction_needs_its_coordinator(spark: SparkSession, tmp_path: Path) -> None:
    tree = tmp_path / "in" / "broker-1"
    source = recording("06") / "logs" / "broker-1"
    shutil.copytree(source / "h-topic-1", tree / "h-topic-1")
    for name in ("meta.properties", ".kafka_cleanshutdown"):
        shutil.copy(source / name, tree)
    checkpoint = "recovery-point-offset-checkpoint"
    lines = (source / checkpoint).read_text().splitlines()
    (end,) = [line for line in lines if line.startswith("h-topic 1 ")]
    (tree / checkpoint).write_text(f"0\n1\n{end}\n")
    verdict, reasons = _judge(spark, tree.parent, tmp_path / "stopped")
    assert verdict is Verdict.UNKNOWN
    assert reasons == [(DoubtKind.MAY_HANG, ["h-topic-1@6", "1"])]
    (tree / ".kafka_cleanshutdown").unlink()
    assert _judge(spark, tree.parent, tmp_path / "running") == (Verdict.UNKNOWN, reasons)
