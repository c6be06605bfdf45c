"""No query of an audit handles more than twice the rows, roughly, if the cluster is twice as wide."""

from contextlib import contextmanager

import pytest

from benchmarks import query_rows, wide
from benchmarks.wide_logs import Width, write_logs
from pipeline.spark.tuning import override_settings
from tests.spark.audits import run_audit

pytestmark = [pytest.mark.spark, pytest.mark.slow]

NARROW = Width(topics=8, partitions=8, groups=30, members=40, ids=100, hanging=16)
"""Some queries change their way at 20 writers, at 20 written topics, or at 200 ids. Doubling passes none of these."""


@contextmanager
def record_events(spark, folder):
    """Writes the event log of the block. The shared session has none of its own."""
    jvm, context = spark._jvm, spark.sparkContext._jsc.sc()
    settings = context.getConf()
    for name, value in query_rows.EVENT_LOG_SETTINGS.items():
        settings.set(name, value)
    listener = jvm.org.apache.spark.scheduler.EventLoggingListener(
        "events",
        jvm.scala.Option.empty(),
        jvm.java.net.URI(folder.as_uri()),
        settings,
        context.hadoopConfiguration(),
    )
    context.listenerBus().waitUntilEmpty(60_000)
    listener.start()
    context.addSparkListener(listener)
    try:
        yield folder / "events"
    finally:
        context.listenerBus().waitUntilEmpty(60_000)
        context.removeSparkListener(listener)
        listener.stop()


def count_rows(spark, folder, width):
    write_logs(folder / "logs", width)
    # Otherwise the size of a table would choose the kind of a join, and the plans of two audits would differ.
    same_joins = override_settings(spark, {"spark.sql.autoBroadcastJoinThreshold": "-1"})
    with same_joins, record_events(spark, folder) as event_log:
        run_audit(spark, folder / "logs", folder / "output")
    assert wide.list_wrong_findings(folder / "output", width) == []
    return query_rows.count_rows(event_log)


def test_no_query_grows_faster_than_the_cluster(spark, tmp_path):
    narrow = count_rows(spark, tmp_path / "narrow", NARROW)
    doubled = count_rows(spark, tmp_path / "doubled", Width(*(2 * size for size in NARROW)))
    assert list(map(str, query_rows.find_fast_growth(narrow, doubled, 2.5))) == []
    # The comparison does see the queries, and that their input has doubled.
    grown = query_rows.find_fast_growth(narrow, doubled, 1.5)
    assert len({growth.operator.query for growth in grown}) >= 10
