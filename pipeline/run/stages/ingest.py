"""Decodes the files of the input into `bronze.entry`, and describes each segment in `bronze.segment`.

The job maps a small table of shares, each a list of files, to the rows in these files. A task writes its rows as
Parquet itself, so they never pass through the JVM. One Delta commit then adds the files of all tasks.

`pipeline/bronze/ingest/worker.py` is what a task runs. The next stage is `coverage.py`.
"""

from collections.abc import Collection, Iterable, Mapping
from functools import partial
from operator import attrgetter

from pyspark.sql import DataFrame, SparkSession

from pipeline.bronze.ingest.batch_summary import list_snapshots
from pipeline.bronze.ingest.bronze import Ingested, read_details, read_segments
from pipeline.bronze.ingest.entry import Row
from pipeline.bronze.ingest.plan_rows import list_plan_items
from pipeline.bronze.ingest.resume import Resume, make_resumer
from pipeline.bronze.ingest.shares import divide_tasks, pack_shares
from pipeline.bronze.ingest.tasks import Task, list_tasks
from pipeline.bronze.ingest.worker import decode_shares
from pipeline.bronze.inputs.inventory import Plan
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.run.nights.night import NightReader
from pipeline.run.start import StartedRun
from pipeline.run.steps.step import AuditStep
from pipeline.storage.tables import stored, writer
from schemas import bronze


def ingest_input(step: AuditStep, started: StartedRun) -> tuple[Ingested, NightReader | None]:
    """Ingests everything. In an incremental audit, the returned reader has chosen what to ingest."""
    origin, config, plan, names = started
    ingest = partial(ingest_logs, step.spark, plan, config.output, origin.run_id, names=names)
    if not config.incremental:
        return ingest(), None
    reader = NightReader(config, plan, origin.run_id, step.list_earlier_runs(origin))
    return reader.read(lambda resumes: ingest(resumes=resumes)), reader


def ingest_logs(
    spark: SparkSession,
    plan: Plan,
    output: str,
    run_id: str,
    *,
    names: Pseudonyms | None = None,
    resumes: Mapping[int, Resume] | None = None,
) -> Ingested:
    """Replaces the run's rows of both tables. `bronze.segment` comes last, and shows that the ingest is complete.

    Of the replicas in `resumes`, only what earlier runs have not read is read and stored.
    """
    decode = partial(decode_shares, names=names, snapshots=list_snapshots(plan))

    def write_entries(whole: Collection[int]) -> tuple[list[Row], Iterable[Row]]:
        tasks = list_tasks(plan, whole=whole, adjust=make_resumer(plan, resumes or {}))
        writer.replace(_divide_input(spark, plan, tasks), bronze.ENTRY, output, run_id, decode)
        return list(read_details(output, run_id, "scan")), read_details(
            output, run_id, "unreadable"
        )

    ingested = read_segments(plan, write_entries)
    segments = list(map(attrgetter(*bronze.SEGMENT.names), ingested.segments))
    stored.replace_rows(segments, bronze.SEGMENT, output, run_id)
    return ingested


def _divide_input(spark: SparkSession, plan: Plan, tasks: list[Task]) -> DataFrame:
    """Returns one row for each task, with shares of equal cost."""
    shares = divide_tasks(spark, tasks)
    items = list_plan_items(plan)
    work = [(items[number :: len(shares)], share) for number, share in enumerate(shares)]
    return pack_shares(spark, work)
