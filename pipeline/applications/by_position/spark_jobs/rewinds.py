"""What follows for a Spark job that stands below an offset that it had already reached."""

from collections.abc import Iterator, Sequence
from operator import attrgetter

from pipeline.applications.by_position.spark_jobs.job_positions import JobPosition
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.model.advice import Step
from pipeline.model.grouping import group_rows
from pipeline.model.text import sanitise
from pipeline.settings.config import Config

_MAX_FILTERED = 20
"""The filter is printed in full, or not at all."""


def list_rewind_doubts(config: Config, rows: Sequence[JobPosition]) -> Iterator[Doubt]:
    """Yields a doubt for each job that has lost its offsets, or is about to repeat records that it must not."""
    must_not_repeat = {
        entry.name for entry in config.applications if entry.delivery != "at_least_once"
    }
    rewound = (
        row
        for row in rows
        if row.has_lost_offset or (row.reached_offset and row.group_id in must_not_repeat)
    )
    for name, of_job in group_rows(rewound, attrgetter("group_id")).items():
        row = of_job[0]
        if row.has_lost_offset:
            fact = f"has lost its offset of {row.partition_name}"
        else:
            fact = f"went back from offset {row.reached_offset} of {row.partition_name}"
        more = f" (and {len(of_job) - 1:,} more)" if of_job[1:] else ""
        message = (
            f"the Spark job {name} {fact}{more}, and may be about to repeat records. "
            "The command `show` with that path has the steps"
        )
        yield Doubt(DoubtKind.UNCOUNTED_APPLICATION, sanitise(message), group_id=sanitise(name))


def advise_against_repeats(rows: Sequence[JobPosition]) -> Iterator[Step]:
    """Takes the partitions with a `reached_offset`, and yields the steps that keep their records from being repeated.

    A filter leaves the checkpoint and the state of the query alone. Unlike a new start at the higher offset, it also
    works while an open transaction keeps the end of the log below that offset.
    """
    yield Step(
        "If the job was moved back on purpose, or if its output ignores repeated records, skip the other steps. "
        "Otherwise stop the job, and audit again, because it may have read on since.",
        kind="stop_job",
    )
    yield Step(
        "Check that the topic was not created again, and that the brokers' logs show no truncation. If either "
        "happened, these offsets hold new records. Then start the job unchanged, and skip the next step.",
        kind="check_log",
    )
    keep = "Keep the checkpoint. You can remove the filter when the job has passed those offsets."
    if rows[_MAX_FILTERED:]:
        yield Step(
            "Directly after load(), filter out the records of each partition that lie below its reached_offset in "
            f"silver.spark_job. Then start the job again. {keep}",
            kind="filter_repeats",
            is_irreversible=True,
        )
        return
    repeated = " OR ".join(
        f"(topic = '{row.topic}' AND partition = {row.partition} AND offset < {row.reached_offset})"
        for row in rows
    )
    yield Step(
        f"Add this filter directly after load(), and start the job again. {keep}",
        f'.where("NOT ({repeated})")',
        kind="filter_repeats",
        is_irreversible=True,
    )
