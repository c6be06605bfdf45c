"""Random losses, duplicates, delays, retention and ends of nights: each fault is reported once, and nothing else."""

import random
from collections import Counter, defaultdict

import pytest

from pipeline.applications.by_id.match.due import due_offsets
from pipeline.applications.by_id.read.topics import log_shares
from schemas.delivery import InputCount, OutputCount
from tests.applications.by_id.pipelines.changing_pipelines import (
    Compacted,
    Growing,
    RareSharedIds,
    SharedIds,
)
from tests.applications.by_id.pipelines.simulated_pipelines import (
    KINDS,
    MAX_DELAY_MS,
    Night,
    Pipeline,
)
from tests.applications.by_id.pipelines.simulated_tables import TableJob, audit_tables
from tests.applications.simulated import Broker
from tests.support.builders import ABORT, COMMIT
from tests.support.counts import choose_count

pytestmark = pytest.mark.slow
STEP_MS = MAX_DELAY_MS * 2 // 5


def take_step(pipeline, *, is_faulty):
    rng, starts = pipeline.rng, pipeline.broker.log_starts
    for outcome in rng.choices([COMMIT, ABORT], [3, 1], k=rng.randint(0, 2)):
        pipeline.feed(rng.randint(1, 4), outcome)
    fault = rng.choice(["lose", "repeat", "dirty", *[None] * 5]) if is_faulty else None
    # A duplicate can be proven only while Kafka has its input and its first copy.
    recent = [
        row
        for row in pipeline.rows[-8:]
        if row[2] >= starts.get(row[:2], 0) and row not in pipeline.aborted
    ]
    change = {
        "lose": lambda records: [record for record in records if rng.random() < 0.6],
        "repeat": lambda records: records + recent[::2],
    }
    is_late = pipeline.kind != "transactional" and rng.random() < 0.3
    pipeline.work(change.get(fault, list), is_late=is_late, reads_aborted=fault == "dirty")


def apply_retention(pipeline, old_ends):
    starts = pipeline.broker.log_starts
    for key in (*pipeline.inputs, *pipeline.outputs):
        if pipeline.rng.random() < 0.5:
            starts[key] = pipeline.rng.randint(starts.get(key, 0), old_ends[key])


def check_sums(pipeline, rows):
    """Holds the counts against what the broker and the table really have."""
    for row in rows:
        offsets = pipeline.broker.readable[row["topic"], row["partition"]]
        covered = sum(offset >= row["covered_offset"] for offset in offsets)
        assert sum(row[name.column] for name in InputCount) == row["readable_count"] == covered
    if not pipeline.outputs:
        assert count_outputs(rows) == len(pipeline.rows)


def count_outputs(rows):
    return sum(row[name.column] or 0 for row in rows for name in OutputCount)


each_seed = pytest.mark.parametrize(
    "seed",
    [
        0,
        *(
            pytest.param(seed, marks=pytest.mark.full)
            for seed in range(1, choose_count(usual=2, large=10))
        ),
    ],
)


@each_seed
def test_each_fault_is_reported_once_and_no_correct_record(spark, tmp_path, monkeypatch, seed):
    monkeypatch.setattr(due_offsets, "MIN_OVERLAP", 2)
    broker = Broker(random.Random(seed))
    # The seed that runs in CI has fewer pipelines.
    faulty_kinds, correct_kinds = (KINDS, KINDS) if seed else (KINDS[:3], KINDS[:1])
    faulty = [Pipeline(broker, f"faulty_{kind}", kind).run() for kind in faulty_kinds]
    correct = [Pipeline(broker, f"correct_{kind}", kind).run() for kind in correct_kinds]
    pipelines, ends = faulty + correct, []
    reported, new_counts = defaultdict(set), defaultdict(int)
    for number in range(3):
        settled = len(ends) - 10
        for _ in range(broker.rng.randint(12, 16)):
            broker.now_ms += STEP_MS
            for pipeline in pipelines:
                take_step(pipeline, is_faulty=pipeline in faulty)
            ends.append({key: broker.get_end(key) for key in broker.logs})
        # Retention may hide a fault, so only for the correct pipelines does it also remove what no night has seen.
        for pipeline in correct:
            apply_retention(pipeline, ends[-2])
        for pipeline in faulty if number else ():
            apply_retention(pipeline, ends[settled])
        night = Night(spark, tmp_path, pipelines)
        for pipeline in pipelines:
            name, faults = pipeline.name, pipeline.list_faults()
            assert not night.list_obstacles(name), night.rows[name]
            check_sums(pipeline, night.rows[name])
            assert len(night.all_findings[name]) == len(night.findings[name])
            for label, finding in night.findings[name].items():
                assert set(finding["records"]) <= faults.get(label, set()), finding
                for record, count in Counter(finding["records"]).items():
                    assert count <= max(pipeline.rows.count(record) - 1, 1)
                assert finding["status"] != "resolved", finding
                new_counts[name, label] += {"new": 1, "ended": -1}.get(finding["status"], 0)
                reported[name, label].update(finding["records"])
            due_ms = night.copied_ms - (
                0 if pipeline.kind == "transactional" else MAX_DELAY_MS + 2_000
            )
            for label, records in faults.items():
                due = {record for record in records if pipeline.passed_ms[record] < due_ms}
                assert due - set(pipeline.late) <= reported[name, label], (number, name, label)
    assert max(new_counts.values()) == 1


def check_ranges(pipeline, night, settled, unchecked_count):
    """The audits so far had to decide the `settled` records, and have left `unchecked_count` offsets out."""
    name = pipeline.name
    assert not night.list_obstacles(name), (
        name,
        [row["obstacle_text"] for row in night.rows[name]],
    )
    assert set(night.findings[name]) == {pipeline.fault} - {None}, name
    for label, finding in night.findings[name].items():
        damaged = pipeline.list_faults()[label]
        unnamed = (damaged & settled) - set(finding["records"])
        assert unnamed <= pipeline.list_excused(), name
        assert len(unnamed) <= unchecked_count, name
        assert finding["exact"] <= damaged, name
        ids = set(map(pipeline.identify, damaged))
        assert set(map(pipeline.identify, finding["records"])) <= ids, name
        assert finding["record_count"] == len((damaged & settled) - unnamed), name
        assert finding["extent"] == finding["record_count"], name


@each_seed
def test_the_ranges_hold_the_damaged_records(spark, tmp_path, monkeypatch, seed):
    broker = Broker(random.Random(seed))
    broker.has_metadata_log = True
    designs = [
        (SharedIds, "transactional", "lost"),
        (RareSharedIds, "plain", "repeated"),
        (Growing, "plain", "lost"),
        (Compacted, "transactional", "lost"),
    ]
    if seed:
        designs += [
            (SharedIds, "ids", "lost"),
            (SharedIds, "plain", None),
            (RareSharedIds, "ids", "repeated"),
            (Growing, "offsets", "lost"),
            (Growing, "transactional", None),
            (Compacted, "plain", "lost"),
            (Compacted, "plain", None),
        ]
    pipelines = [
        design(broker, f"{design.__name__}_{kind}_{fault}", kind, fault).run()
        for design, kind, fault in designs
    ]
    compacted = [pipeline for pipeline in pipelines if isinstance(pipeline, Compacted)]
    list_tasks = log_shares.list_record_tasks

    def list_fetching_tasks(facts, *arguments):
        for pipeline in compacted:
            pipeline.offer_payloads(facts.plan)
        return list_tasks(facts, *arguments)

    monkeypatch.setattr(log_shares, "list_record_tasks", list_fetching_tasks)
    unchecked = Counter()
    for _ in range(3 if seed else 2):
        for pipeline in pipelines * 3:
            pipeline.run(pipeline.damage, broker.rng.randint(2, 4))
        broker.now_ms += 2 * MAX_DELAY_MS
        settled = {record for pipeline in pipelines for record in pipeline.passed_ms}
        for pipeline in compacted:
            if pipeline.kind == "plain":
                pipeline.run(pipeline.damage)  # The cleaner is faster than the audit of these.
        night = Night(spark, tmp_path, pipelines)
        broker.now_ms += 2 * MAX_DELAY_MS
        for pipeline in pipelines:
            unchecked[pipeline] += night.count(pipeline.name, "unchecked")
            check_ranges(pipeline, night, settled, unchecked[pipeline])
            pipeline.begin_day()


def change_table(job, *, is_faulty):
    rng = job.broker.rng
    job.feed(rng.randint(1, 4))
    job.work(lambda _: not is_faulty or rng.random() < 0.8)
    # After a removal, a row of the former topic can stand in for a missing one. That has cases of its own.
    removals = [] if job.generation else ["delete", "overwrite" if is_faulty else None]
    event = rng.choice([*removals, "optimize", None, None])
    chosen = {row.id for row in job.rows if rng.random() < 0.3}
    if event == "optimize":
        job.optimize()
    elif event and chosen:
        getattr(job, event)(lambda row: row.id in chosen)


def change_topic(job, *, is_faulty):
    """Follows an audit, so that it hides no record that was never seen."""
    broker = job.broker
    if job.name == "recreated" and not job.generation and broker.rng.random() < 0.7:
        job.recreate(keeps_checkpoint=is_faulty)
    elif broker.rng.random() < 0.5 and not job.is_transactional:
        for log in job.logs:
            broker.compact(log)
    elif not job.is_upserted:
        for log in job.logs:
            first = broker.log_starts.get(log, 0)
            broker.log_starts[log] = broker.rng.randint(first, broker.get_end(log))


@pytest.mark.full
@pytest.mark.parametrize("seed", range(choose_count(usual=1, large=20)))
def test_lost_and_removed_rows_are_told_apart(spark, tmp_path, seed):
    broker = Broker(random.Random(seed))
    rng = broker.rng
    designs = {"appends": {}, "upserts": {"upserts": True}, "recreated": {}}
    jobs = [
        TableJob(
            broker,
            tmp_path,
            name,
            is_transactional=name == "appends" and rng.random() < 0.5,
            deletes=rng.choice(["allowed", "reported"]),
            **settings,
        ).run()
        for name, settings in designs.items()
    ]
    faulty = [job for job in jobs if rng.random() < 0.7]
    for _ in range(3):
        for job in 3 * jobs:
            change_table(job, is_faulty=job in faulty)
        night = audit_tables(spark, tmp_path, jobs)
        for job in jobs:
            assert not night.list_obstacles(job.name), night.rows[job.name]
            reported = defaultdict(list)
            for row in night.all_findings[job.name]:
                if row["status"] in ("new", "open"):
                    reported[row["class"], row["severity"]] += row["records"]
                    assert row["certainty"] == "proven", row
            assert {kind: sorted(own) for kind, own in reported.items()} == job.list_missing()
            if not job.generation:
                assert count_outputs(night.rows[job.name]) == len(job.rows)
            if not job.is_upserted:
                assert night.count(job.name, "arrived") <= len(job.rows)
            change_topic(job, is_faulty=job in faulty)
