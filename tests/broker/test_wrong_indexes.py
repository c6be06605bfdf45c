"""A running broker with wrong transaction indexes is audited by its address, before and after their repair."""

import pytest

import kafka_transaction_audit as kta
from pipeline.model.limits import Limit
from tests.lab.clients import consume_offsets
from tests.lab.raw import RawProducer
from tests.support import log_layout

pytestmark = [pytest.mark.broker, pytest.mark.spark, pytest.mark.full]
TOPICS = ("aborted_exposed", "committed_hidden", "healthy")
BATCH_COUNT = 4


def _write_history(lab, topic):
    """Small indexes make the log roll, so transactions span responses. Returns the producer id."""
    lab.create_topic(topic, 1, index_interval_bytes="1", segment_index_bytes="48")
    producer = RawProducer(lab.raw, topic, timeout_ms=900_000)
    for commits in (True, False, True, False):
        producer.add(topic, 0)
        for _ in range(BATCH_COUNT):
            producer.produce(topic, 0, 1)
        producer.end(commits=commits)
    producer.add_and_produce(topic, 0)
    return producer.producer_id


def _list_files(lab, topic, pattern):
    return sorted((lab.cluster.brokers[0].disks["."] / f"{topic}-0").glob(pattern))


def _list_findings(run):
    findings = run.table("gold.finding", code="visibility")
    return set(zip(findings["class"], findings["topic"], findings["certainty"], findings["status"]))


def _expect(status):
    return {(topic, topic, "proven", status) for topic in TOPICS[:2]}


def test_nights_find_what_a_consumer_gets_until_the_index_is_rebuilt(lab, spark, tmp_path):
    def audit(run_id, **settings):
        return kta.audit(
            bootstrap_servers=lab.cluster.bootstrap,
            output=tmp_path,
            settings={"run_id": run_id, **settings},
            spark=spark,
            incremental=True,
        )

    producer_ids = {topic: _write_history(lab, topic) for topic in TOPICS}
    committed = set(consume_offsets(lab, "healthy", 0))
    assert _list_findings(audit("healthy")) == set()

    lab.stop()
    for file in _list_files(lab, "aborted_exposed", "*.txnindex"):
        file.unlink()
    marker_offset = 2 * BATCH_COUNT + 1
    _list_files(lab, "committed_hidden", "*.txnindex")[0].write_bytes(
        log_layout.txn_index(
            [(producer_ids["committed_hidden"], 0, marker_offset, marker_offset + 1)]
        )
    )
    lab.start()
    wrong = {topic: committed ^ set(consume_offsets(lab, topic, 0)) for topic in TOPICS[:2]}
    assert audit("not-asked").summary["not_checked"][Limit.EARLIER_SERVED_ABORTS] == len(TOPICS)

    run = audit("asked", read_all=True)
    assert _list_findings(run) == _expect("new")
    for topic, offsets in wrong.items():
        ranges = run.table("gold.affected_range", topic=topic).query("effect != 'blocked'")
        assert ranges["is_exact"].all()
        assert offsets == {
            offset
            for row in ranges.itertuples()
            for offset in range(row.first_offset, row.last_offset + 1)
        }
    assert _list_findings(audit("unchanged")) == _expect("open")

    lab.stop()
    for topic in wrong:
        for file in _list_files(lab, topic, "*.txnindex") + _list_files(lab, topic, "*.index"):
            file.unlink()
    lab.start()
    assert all(set(consume_offsets(lab, topic, 0)) == committed for topic in wrong)
    assert _list_findings(audit("repaired")) == _expect("resolved")
