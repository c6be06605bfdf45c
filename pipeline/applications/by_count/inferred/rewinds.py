"""Makes one finding of the commits with which a group went back again and again while it had members."""

from collections.abc import Iterator

from pipeline.applications.by_count.classes import REPEATED_REWIND
from pipeline.detect.common.rows import UNUSUAL_COMMITS, CommittedOffset
from pipeline.detect.offsets.repeated_rewinds import list_repeated_rewinds
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.model.group_tool import GroupTool
from pipeline.silver.facts import Facts
from schemas.gold import Effect

_PLACES_CITED = 5


def find_repeated_rewinds(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each group and partition."""
    omitted = facts.count_omitted(UNUSUAL_COMMITS, "regressed")
    for commits in list_repeated_rewinds(facts):
        key = commits[0].copy, commits[0].topic, commits[0].partition
        log = facts.replayed_logs.get(key)
        log_start = facts.copied_logs[log.replica_id].deleted_below if log else 0
        yield _describe(commits, log_start, is_cut=key in omitted)


def _describe(commits: list[CommittedOffset], log_start: int, *, is_cut: bool) -> Finding:
    first = commits[0]
    last = commits[-1]
    offset = last.committed_offset or 0
    higher = last.previous_committed_offset
    times = f"at least {len(commits):,} times" if is_cut else f"{len(commits):,} times"
    when = "once" if is_cut else "the last time"
    pattern = ""
    if not is_cut and all(commit.committed_offset == offset for commit in commits):
        pattern = (
            "The lower offset was always the same. One possible cause is a leftover consumer that keeps committing "
            "its old position. "
        )
    title = (
        f"The offset of group {last.group_id} for {last.name} went back {times} while the group "
        "had members"
    )
    effect = "A consumer that starts from such a commit processes records again."
    if offset < log_start:
        title += f", and offset {offset} is now below the log start"
        effect = (
            f"The log now starts at {log_start}. A consumer that starts from offset {offset} is out of range, and with "
            "auto.offset.reset=latest it skips every record that the group has not read yet."
        )
    return Finding(
        copy=last.copy,
        label=REPEATED_REWIND.name,
        title=title,
        explanation=f"Group {last.group_id} committed a lower offset for {last.name} {times}, {when} "
        f"from {higher} to {offset}. It had members each time, and a tool cannot reset such a group. "
        f"{pattern}{effect}",
        advice=Advice(
            f"{effect} If the application goes back on purpose, there is nothing to do.",
            Step("List the members of the group and their hosts:"),
            GroupTool(last.group_id, last.group_protocol).describe_members(),
            Step("Stop any member that should not be running."),
            Step(
                "Make sure that each consumer commits only the partitions that it owns at that moment. It must "
                "drop its stored offsets when a partition is revoked."
            ),
        ),
        assumes=[Assumption.NO_INTENDED_RESET],
        places=[last.cite(row.record_offset, "lower commit") for row in commits[-_PLACES_CITED:]],
        ranges=[
            AffectedRange.from_bounds(last, max(low, 0), high - 1, Effect.REPEATED)
            for low, high in {
                (row.committed_offset or 0, row.previous_committed_offset or 0) for row in commits
            }
        ],
        topic=last.topic,
        partition=last.partition,
        group_id=last.group_id,
        first_timestamp_ms=first.append_ms,
        last_timestamp_ms=last.append_ms,
    )
