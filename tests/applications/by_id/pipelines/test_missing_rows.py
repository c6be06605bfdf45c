"""Tables that lack rows. A story yields before each night what that night must report, and gets the night back."""

import random

import pytest

from pipeline.applications.by_id.delivery import OLDER_ROWS_LIMIT, UNREAD_LOG_LIMIT
from pipeline.applications.by_id.report.delivery_advice import (
    APPLY_ERASURES,
    DECLARE_UPSERTS,
    MAY_BE_ERASED,
)
from pipeline.report.run_text import list_partly_checked
from tests.applications.by_id.pipelines.simulated_tables import (
    NO_PREDICATE,
    ZERO_COUNT,
    TableJob,
    audit_tables,
)
from tests.applications.simulated import Broker
from tests.support.builders import Rec

pytestmark = pytest.mark.slow
FILTER = {"outputs_per_input": {"min": 0, "max": 1}}


def at(*offsets):
    return lambda row: row.offset in offsets


def but(*offsets):
    return lambda row: row.offset not in offsets


def erased_and_lost(make):
    job = make().run().run(but(4)).delete(at(1)).run().overwrite(at(7))
    night = yield {"lost major": [4], "removed minor": [1], "removed major": [7]}
    texts = {}
    for row in night.all_findings[job.name]:
        texts[row["class"], row["severity"]] = row["explanation"]
        assert (MAY_BE_ERASED in row["advice"]) == (row["class"] == "removed")
        assert (APPLY_ERASURES in row["advice"]) == (row["class"] == "lost")
        assert "0-0-1" not in str(row)
    assert "DELETE in version 2" in texts["removed", "minor"]
    assert "overwrite in version 4" in texts["removed", "major"]
    metrics = {
        row["name"]: row["value"] for row in night.metrics if row["application"].endswith(job.name)
    }
    assert [metrics[f"pipeline_{name}"] for name in ("arrived", "lost", "removed")] == [12, 2, 4]
    job.vacuum().expire().run().settings["deletes"] = "allowed"
    night = yield {"lost major": [4], "removed major": [7]}
    assert sorted(row["status"] for row in night.all_findings[job.name]) == [
        "ended",
        "open",
        "open",
    ]
    assert [night.count(job.name, name) for name in ("arrived", "removed")] == [18, 4]
    job.repair()
    yield {}


def repaired_after_unseen_offsets(make):
    job = make(is_transactional=True).run().run(lambda _: False).run()
    night = yield None
    assert list(summarise(night, job.name)) == ["lost major"]
    job.run().run().expire().run()
    yield summarise(night, job.name)
    job.repair()
    yield {}


def emptied_by_a_condition(make):
    job = make().run().delete(but())
    yield {"removed minor": [0, 1, 2]}
    job.run().delete(but())
    yield {"removed minor": [0, 1, 2, 3, 4, 5]}


def vacuumed(make):
    job = make().run().delete(at(1)).vacuum().run(but(4))
    yield {"lost major no_rows_deleted": [1], "lost major": [4]}
    job.delete(at(2)).overwrite(at()).vacuum()
    yield {
        "lost major no_rows_deleted": [1],
        "lost major": [4],
        "removed major no_rows_deleted": [2],
    }


def dropped(make):
    job = make().run().run()
    yield {}
    job.run().drop().run()
    yield {"removed major": [0, 1, 2, 3, 4, 5], "lost major no_rows_deleted": [6, 7, 8]}


def unreadable_for_a_night(make):
    job = make().run()
    (file,) = job.path.glob("*.parquet")
    job.overwrite(at(1))
    hidden = file.rename(file.with_suffix(".hidden"))
    yield {"lost major no_rows_deleted": [1]}
    hidden.rename(file)
    yield {"removed major": [1]}


def without_history(make):
    job = make(has_history=False).run()
    yield {}
    job.delete(at(0, 2)).run(but(4))
    night = yield {"removed minor": [0], "removed major": [2], "lost major": [4]}
    assert MAY_BE_ERASED in night.findings[job.name]["lost"]["advice"]
    job.run().delete(at(7)).settings["deletes"] = "allowed"
    yield {"lost major": [4], "lost major no_rows_deleted": [7]}


def overtaken(make):
    job = make(max_pause="1d").run().feed(2)
    yield {}
    job.feed(2).expire().skip().run()
    yield {"lost major": [3, 4], "lost major offsets_were_records": [5, 6]}
    job.expire().run()
    yield {"lost major": [3, 4], "lost major offsets_were_records": [5, 6]}


def with_markers(make):
    job = make(is_transactional=True).run().run().expire().run()
    yield {}
    job.overwrite(at(2, 4))
    yield {"removed major": [2, 4]}


def expired_long_ago(make):
    job = make().run().run().delete(at(0, 1, 3)).vacuum().expire().run()
    night = yield {}
    assert night.count(job.name, "unchecked") == 6
    yield {}


def by_id(make):
    job = make(by="value.id").run()
    yield {}
    job.run().delete(at(1))
    yield {"removed minor": [1]}
    job.broker.log_starts |= dict.fromkeys(job.logs, 1)
    job.run(but(7)).overwrite(at(8))
    night = yield {"removed minor": [1], "lost major": [7], "removed major": [8]}
    assert night.count(job.name, "arrived") == len(job.rows)


def kept_its_checkpoint(make):
    job = make().run()
    yield {}
    job.run(count=1).recreate(keeps_checkpoint=True).run()
    yield {"lost major": [0, 1, 2], "lost major row_is_of_former_topic": [3]}
    job.repair()
    yield {}


def took_a_new_checkpoint(make):
    job = make().run(but(1))
    yield {"lost major": [1]}
    job.run().recreate(keeps_checkpoint=False).run(count=4)
    yield {"lost major": [1]}
    job.run().optimize().vacuum()
    yield {"lost major": [1]}


def began_afresh(make):
    job = make().run()
    yield {}
    job.drop().recreate(keeps_checkpoint=False).run().run()
    yield {}


def repaired_before_the_audit(make):
    job = make().run()
    yield {}
    job.delete(but()).fates.clear()
    job.recreate(keeps_checkpoint=True).run().repair()
    yield {"lost major row_is_of_former_topic": [0, 1, 2]}


def filter_at_latest(make):
    job = make(**FILTER).run(but(1))
    night = yield {}
    assert [night.count(job.name, name) for name in ("arrived", "dropped")] == [4, 2]
    job.run(at(), count=2).restart().run()
    yield {"lost major skipped_records_need_rows": [3, 4]}
    job.waiting = list(filter(at(3), job.fates))
    job.work()
    yield {}


def merged(make):
    job = make(upserts=True).run(count=8).run(count=8)
    job.settings, job.is_upserted = {}, False
    night = yield None
    assert DECLARE_UPSERTS in night.findings[job.name]["lost"]["advice"]
    job.settings = FILTER
    night = yield {}
    assert "upserts: true" in " ".join(list_partly_checked(night.result.summary, with_noun=True))


def unassigned(make):
    job = make().run()
    job.broker.produce((job.name, 2), 4)
    job.run()
    night = yield None
    assert list(night.findings[job.name]) == ["stalled"]
    assert night.count(job.name, "pending") == 4


def daily(make):
    job = make().run().feed()
    yield {"stalled major timestamp_is_arrival": []}
    job.work().feed()
    yield {}
    yield {"stalled major": []}


def not_json(make):
    job = make(by="value.id").run()
    job.broker.append(job.logs[0], [Rec(b"k", b"{")])
    job.work()
    night = yield None
    assert "offset 3" in night.rows[job.name][0]["obstacle_text"]
    assert not any(row["application"].endswith(job.name) for row in night.metrics)


def list_counts(night, job):
    findings = night.all_findings[job.name]
    assert all(row["certainty"] == "proven" for row in findings)
    return sorted((row["class"], row["severity"], row["record_count"]) for row in findings)


def ids_that_left_kafka(make):
    job = make(by="value.id").run()
    yield {}
    job.expire().run().delete(at(0)).overwrite(at(1, 2, 4))
    for _ in range(2):
        night = yield None
        assert list_counts(night, job) == [("removed", "major", 2), ("removed", "major", 4)]
        assert OLDER_ROWS_LIMIT in str(night.result.summary)


def keys_that_left_kafka(make):
    job = make(upserts=True).run(count=8)
    yield {}
    job.expire().run(count=1).overwrite(at())
    yield {}
    job.overwrite(lambda row: row == job.rows[0])
    night = yield None
    assert list_counts(night, job) == [("removed", "major", 1)]


def replayed_an_old_update(make):
    job = make(upserts=True, deletes="allowed").feed(9)
    records = list(job.waiting)
    job.work()
    yield {}
    old = next(row for row in records if row not in job.rows)
    job.waiting = [old]
    job.work().delete(lambda row: row.partition != old.partition)
    night = yield None
    assert list_counts(night, job) == [("lost", "major", 1)]


def duplicates_of_erased_ids(make):
    job = make(by="value.id", deduplicates=True, deletes="allowed").run()

    def repeat(offset):
        for log in job.logs:
            job.broker.append(log, [Rec(b"k", b'{"id": "0-%d-%d"}' % (log[1], offset))])

    repeat(0)
    job.run().delete(at(0, 1))
    yield {}
    job.broker.log_starts |= dict.fromkeys(job.logs, 2)
    yield {}
    repeat(1)
    job.run(but(9))
    yield {"lost major": [9]}


def of_other_engines(make):
    job = make(deletes="allowed").run().run(but(4))
    job.delete(at(0)).record_as(**ZERO_COUNT).delete(at(1)).record_as(**NO_PREDICATE)
    night = yield {"lost major": [4]}
    assert night.count(job.name, "removed") == 4


def history_expired(make):
    job = make().run().delete(at(1)).run().expire_history().run(but(7))
    night = yield {"lost major no_rows_deleted": [1], "lost major": [7]}
    for row in night.all_findings[job.name]:
        assert row["advice"].startswith(MAY_BE_ERASED) == bool(row["open_assumptions"])
    job.run(but(10)).expire_history()
    yield {"lost major no_rows_deleted": [1], "lost major": [7, 10]}


def older_than_its_checkpoint(make):
    job = make().run().delete(at(1)).run().expire_history()
    job.broker.now_ms += 2 * 86_400_000
    job.run(but(7)).run()
    del job.batches[:-1]
    yield {"lost major no_rows_deleted": [1], "lost major": [7]}


def cloned(make):
    make().run(but(1)).record_as(operation="CLONE").run(but(4))
    yield {"lost major no_rows_deleted": [1], "lost major": [4]}


def deleted_beside_a_lost_id(make):
    job = make(by="value.id", deduplicates=True, has_history=False).run(but(1)).run()
    yield {"lost major": [1]}
    job.delete(at(4))
    yield {"lost major": [1], "removed major": [4]}


def summarise(night, name):
    """Both partitions of a job have the same faults."""
    assert not night.list_obstacles(name), night.rows[name]
    summary = {}
    for row in night.all_findings[name]:
        if row["status"] in ("new", "open"):
            assumptions = row["open_assumptions"] or []
            assert (row["certainty"] == "proven") == (not assumptions)
            offsets = [offset for _, partition, offset in row["records"] if partition == 0]
            assert len(row["records"]) == 2 * len(offsets)
            kind = " ".join([row["class"], row["severity"], *assumptions])
            assert kind not in summary
            summary[kind] = offsets
    return summary


def tell(spark, root, stories):
    broker = Broker(random.Random(0))
    jobs = {}

    def begin(story):
        name = story.__name__
        return story(lambda **keys: jobs.setdefault(name, TableJob(broker, root, name, **keys)))

    running = {story.__name__: begin(story) for story in stories}
    expected = {name: next(story) for name, story in running.items()}
    while expected:
        night = audit_tables(spark, root, [jobs[name] for name in expected])
        stated = {name: faults for name, faults in expected.items() if faults is not None}
        assert {name: summarise(night, name) for name in stated} == stated
        for name in list(expected):
            try:
                expected[name] = running[name].send(night)
            except StopIteration:
                del expected[name]


def test_removed_rows_are_no_loss_and_a_loss_outlives_its_records(spark, tmp_path):
    tell(
        spark,
        tmp_path,
        [
            erased_and_lost,
            repaired_after_unseen_offsets,
            emptied_by_a_condition,
            vacuumed,
            dropped,
            without_history,
            merged,
        ],
    )


def test_only_actions_and_a_whole_history_prove_a_loss(spark, tmp_path):
    # The first story moves the clock.
    tell(spark, tmp_path, [older_than_its_checkpoint, of_other_engines])


@pytest.mark.full
def test_deletion_vectors_replace_where_and_a_clone(spark, tmp_path):
    def changed_by_spark(make):
        job = make().run().run(but(4))
        table = f"delta.`{job.path}`"
        spark.sql(f"ALTER TABLE {table} SET TBLPROPERTIES (delta.enableDeletionVectors = true)")
        spark.sql(f"DELETE FROM {table} WHERE offset = 1")
        assert list(job.path.rglob("deletion_vector_*"))
        writer = spark.table(table).where("offset = 2").write.format("delta").mode("overwrite")
        writer.option("replaceWhere", "offset IN (2, 3)").save(str(job.path))
        yield {"removed minor": [1], "removed major": [3], "lost major": [4]}

    def cloned_by_spark(make):
        job = make().run().delete(at(1))
        source = job.path.rename(tmp_path / "source")
        spark.sql(f"CREATE TABLE delta.`{job.path}` SHALLOW CLONE delta.`{source}`")
        yield {"lost major no_rows_deleted": [1]}

    tell(spark, tmp_path, [changed_by_spark, cloned_by_spark])


@pytest.mark.full
def test_the_run_says_if_it_cannot_read_the_log(spark, tmp_path, monkeypatch):
    def forbidden(make):
        job = make().run().run(but(4)).delete(at(1)).record_as(**ZERO_COUNT)
        night = yield {"lost major": [4], "removed minor": [1]}
        limits = " ".join(list_partly_checked(night.result.summary, with_noun=True))
        assert UNREAD_LOG_LIMIT.format(output=job.path) in limits

    monkeypatch.setattr(
        "pipeline.applications.by_id.read.tables.delta_log._find_folder",
        lambda _: str(tmp_path / "none"),
    )
    tell(spark, tmp_path, [forbidden])


@pytest.mark.full
@pytest.mark.parametrize(
    "stories",
    [
        [overtaken, with_markers, expired_long_ago, by_id, unassigned, daily, not_json],
        [
            kept_its_checkpoint,
            took_a_new_checkpoint,
            began_afresh,
            repaired_before_the_audit,
            filter_at_latest,
            unreadable_for_a_night,
        ],
        [
            ids_that_left_kafka,
            keys_that_left_kafka,
            replayed_an_old_update,
            duplicates_of_erased_ids,
        ],
        [history_expired, cloned, deleted_beside_a_lost_id],
    ],
    ids=["retention", "restarts", "designs", "gaps"],
)
def test_each_night_reports_what_its_story_expects(spark, tmp_path, stories):
    tell(spark, tmp_path, stories)
