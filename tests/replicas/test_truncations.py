"""Records that one run has read and a later leader lacks are a loss, and nothing else is."""

from dataclasses import replace
from shutil import unpack_archive
from typing import NamedTuple

import pytest
from pyspark.errors import PythonException

import kafka_transaction_audit as kta
from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.model.assumptions import Assumption
from pipeline.model.errors import UsageError
from pipeline.report.causes import find_effects
from pipeline.run.start import check_same_cluster
from schemas import bronze
from schemas.codes import TXN_TOPIC
from schemas.truncations import LOG_OUTLINE
from tests.replicas.cleaners import RECORDINGS
from tests.replicas.series import Series
from tests.spark.audits import list_findings, run_audit
from tests.support import builders, log_layout
from tests.support.builders import ABORT, COMMIT, NOW_MS

pytestmark = [pytest.mark.spark, pytest.mark.slow]


class Log(NamedTuple):
    """One partition in one night.

    Attributes:
        epochs: The leader epoch of each offset. A `.` is a hole, and a space is before the first segment.
        kinds: `d` is transactional data, `C` and `A` are its markers, and `i` is always the same idempotent batch.
            All other offsets are plain records.
        elected: A further line of `leader-epoch-checkpoint`.
        incarnation: Decides the topic id. With None, there is none.
    """

    epochs: str
    kinds: str = ""
    high_watermark: int | None = None
    log_start: int = 0
    elected: tuple[int, int] | None = None
    incarnation: int | None = 0


def build_batch(topic, offset, epoch, kind):
    fields = {"partition_leader_epoch": epoch, "timestamp_ms": NOW_MS + epoch}
    producer = {"producer_id": 1, "producer_epoch": 0}
    if topic == TXN_TOPIC:
        return builders.txn_entry(offset, "writer", builders.txn_value(), **fields)
    if kind == "i":
        return builders.batch(offset, base_sequence=0, partition_leader_epoch=epoch, **producer)
    if kind == "d":
        return builders.batch(
            offset, base_sequence=offset, transactional=True, **producer, **fields
        )
    if kind in ("C", "A"):
        return builders.marker(offset, COMMIT if kind == "C" else ABORT, **fields)
    return builders.batch(offset, **fields)


def write_night(root, logs, broker_id=1):
    disk = log_layout.LogDir(root, broker_id)
    high_watermarks = {}
    for topic, entry in logs.items():
        if entry is None:
            continue
        log = Log(entry) if isinstance(entry, str) else entry
        epochs = {at: int(epoch) for at, epoch in enumerate(log.epochs) if epoch.isdigit()}
        batches = [build_batch(topic, at, epochs[at], log.kinds[at : at + 1]) for at in epochs]
        folder = disk.segment(topic, 0, batches, base_offset=log.epochs.count(" ")).parent
        disk.log_starts[topic, 0] = log.log_start
        high_watermarks[topic, 0] = log.high_watermark or len(log.epochs)
        if log.elected:
            starts = {epoch: offset for offset, epoch in reversed(epochs.items())}
            checkpoint = log_layout.leader_epoch_checkpoint(sorted([*starts.items(), log.elected]))
            (folder / "leader-epoch-checkpoint").write_bytes(checkpoint)
        metadata = folder / "partition.metadata"
        metadata.unlink()
        if log.incarnation is not None:
            metadata.write_bytes(log_layout.partition_metadata(topic, log.incarnation))
    disk.finish(clean=False, high_watermarks=high_watermarks)
    return root


def lost(*ranges, assumes=None):
    return [(list(ranges), (assumes,) if assumes else ())]


LOSSES = {
    "overwritten": (["0000", "00111"], lost((2, 3, 2))),
    "shorter": (["0000", Log("00", elected=(1, 2))], lost((2, 3, 2))),
    "emptied": (["  00", Log("", elected=(1, 0))], lost((2, 3, 2))),
    "former-leader-returns": (["0011", "00002"], lost((2, 3, 2))),
    "partly-replicated": ([Log("0000", high_watermark=3), "0111"], lost((1, 2, 2))),
    "partly-deleted": (["0000", Log("0111", log_start=2)], lost((2, 3, 2))),
    "compacted-before": (["00.0", "0111"], lost((1, 3, 2))),
    "after-absence": (["0000", None, "0011"], lost((2, 3, 2))),
    "after-stale-copy": (["0000", "0", "0011"], lost((2, 3, 2))),
    "before-older-copy": (["0000", "0011", "000", "0011"], lost((2, 3, 2))),
    "twice": (["0000", "00111", "002"], lost((2, 3, 2)) + lost((2, 4, 3))),
    "transactions": ([Log("000000000", "pdCdCdAdC"), "01"], lost((1, 3, 2), (7, 7, 1))),
    "open-transaction": (
        [Log("000", "pdd"), "01"],
        lost((1, 2, None), assumes=Assumption.OFFSETS_WERE_RECORDS),
    ),
    "no-topic-id": (
        [Log("00", incarnation=None), Log("01", incarnation=None)],
        lost((1, 1, 1), assumes=Assumption.SAME_TOPIC),
    ),
    "checkpoint-copied-later": (
        [Log("00", high_watermark=5), "01111"],
        lost((1, 1, 1), assumes=Assumption.WAS_BELOW_HIGH_WATERMARK),
    ),
    "read-by-two-live-copies": (
        [Log("00", high_watermark=3), Log("0000", high_watermark=5), "01111"],
        lost((1, 3, 3)),
    ),
    TXN_TOPIC: (["0000", "0011"], lost((2, 3, 2))),
}
HEALTHY = {
    "clean-election": ["00", Log("00", elected=(1, 2)), "0011"],
    "retention": ["0000", "   01", "      2"],
    "delete-records": ["0000", Log("00001", log_start=4)],
    "compaction": ["0011", "0..12", "....2"],
    "less-compacted-leader": ["0..1", "01112"],
    "another-topic": ["0000", Log("011", incarnation=1)],
    "older-copy": ["0011", "00"],
    "copy-from-before-a-truncation": ["0011", "0000", "0011"],
    "cut-copy": ["0000", Log("00", high_watermark=6, elected=(1, 4))],
    "lagging-replica": ["0000", "00", "00001"],
    "stale-former-leader": [Log("0000", elected=(2, 4)), Log("001", high_watermark=2)],
    "unreplicated-tail": [Log("0000", high_watermark=2), "0011"],
    "unreplicated-tail-in-a-hole": [Log("000", high_watermark=1), "0..11", "011112"],
    "only-a-marker": [Log("00", "dC"), Log("01", "dC")],
    "only-aborted-records": [Log("0000", "pddA"), "01"],
    "sent-again": [Log("00", "pi"), Log("011", "ppi")],
}
HISTORIES = {
    **{topic: logs for topic, (logs, _) in LOSSES.items()},
    **HEALTHY,
    "expiring": ["0000", "0011", "   1", "    1"],
}


@pytest.fixture(scope="module")
def nights(tmp_path_factory):
    """Each case is a topic, whose last log stays for the remaining nights."""
    series = Series()
    copies = (
        {topic: logs[:count][-1] for topic, logs in HISTORIES.items()} for count in (1, 2, 3, 4)
    )
    return [series.audit(write_night(tmp_path_factory.mktemp("night"), logs)) for logs in copies]


@pytest.mark.parametrize("topic", LOSSES)
def test_a_loss_has_its_ranges_and_outlasts_its_night(nights, topic):
    assert nights[-1].list_losses(topic) == LOSSES[topic][1]
    for finding in nights[-1].select(topic):
        assert finding.status == "open"
        assert {span.is_readable for span in finding.ranges} == {False}


@pytest.mark.parametrize("topic", HEALTHY)
def test_what_is_no_fault_gets_no_finding(nights, topic):
    for night in nights:
        assert night.select(topic) == night.doubts == []


def test_the_transactions_that_vanished_with_a_loss_are_no_second_problem(nights):
    (loss,) = nights[-1].select("transactions")
    vanished = replace(loss, code="marker_audit", label="vanished", finding_id="v")
    assert find_effects([vanished, loss]) == {"v": loss.finding_id}


def test_another_cluster_is_never_compared():
    with pytest.raises(UsageError, match="--output"):
        check_same_cluster([{"cluster_id": "one"}], "other")


def test_a_loss_ends_when_retention_has_passed_its_offsets(nights):
    statuses = [row.status for night in nights for row in night.select("expiring")]
    assert statuses == ["new", "open", "ended"]


def test_a_loss_is_found_without_the_earlier_batches(tmp_path):
    series = Series()
    series.audit(write_night(tmp_path / "1", {"plain": "000", "marked": Log("000", "pdA")}))
    series.remove(bronze.ENTRY)
    night = series.audit(write_night(tmp_path / "2", {"plain": "01", "marked": "01"}))
    assert night.list_losses("plain") == lost((1, 2, None))
    assert night.list_losses("marked") == lost(
        (1, 2, None), assumes=Assumption.OFFSETS_WERE_RECORDS
    )


def test_a_replica_that_may_be_out_of_sync_gives_only_a_doubt(tmp_path):
    series = Series()
    series.audit(write_night(tmp_path / "1", {"t": "0000"}))
    copy = write_night(tmp_path / "2", {"t": Log("00", elected=(1, 2))})
    # Without partition 0 of this topic, the copy must lack a broker.
    log_layout.LogDir(copy).segment(TXN_TOPIC, 1, [build_batch(TXN_TOPIC, 0, 0, "")])
    night = series.audit(copy)
    assert night.findings == []
    assert [doubt.kind for doubt in night.doubts] == [DoubtKind.MAY_BE_TRUNCATED]


def test_a_recorded_loss_is_found_after_a_run_that_stored_no_outlines(tmp_path):
    unpack_archive(RECORDINGS / "truncated.tar.gz", tmp_path)
    series = Series()
    series.audit(tmp_path / "n1")
    series.remove(LOG_OUTLINE)
    night = series.audit(tmp_path / "n2")
    assert night.list_losses("readings") == lost((5, 14, 10))
    assert night.doubts == []


def test_a_truncation_that_only_the_fetch_saw_is_a_doubt_once(tmp_path):
    unpack_archive(RECORDINGS / "truncated.tar.gz", tmp_path)
    series = Series()
    first, again = (series.audit(tmp_path / "n2") for _ in range(2))
    assert {("readings", 0)} in [doubt.partitions for doubt in first.doubts]
    assert again.doubts == []


@pytest.mark.full
def test_whole_audits_find_a_loss_of_several_nights_and_repair_reads_no_other_record(
    spark, tmp_path
):
    output = tmp_path / "output"
    logs = [Log("000", "pii"), Log("00000", "piidd"), Log("0000000", "piiddCp"), Log("0011", "pi")]
    for number, log in enumerate(logs):
        copy = write_night(tmp_path / str(number), {"t": log})
        result = run_audit(spark, copy, output, run_id=f"n{number}", incremental=True)
        by_code = {row["code"]: row for row in list_findings(result)}
    loss = by_code["replica_divergence"]
    assert (loss["first_offset"], loss["last_offset"], loss["record_count"]) == (2, 6, 4)
    duplicate_id = by_code["duplicate_batch"]["finding_id"]
    for finding_id in (loss["finding_id"], duplicate_id):
        with pytest.raises(UsageError, match="t-0"):
            kta.open_run(output, spark=spark).affected_records(finding_id)
    before = kta.open_run(output, run_id="n2", spark=spark)
    assert [row.offset for row in before.affected_records(duplicate_id).collect()] == [2]
    with pytest.raises(PythonException, match="offset 2"):
        before.affected_records(duplicate_id, copy).collect()
