"""Says what each replica holds at an offset, where the replayed one does not speak for all of them."""

from collections.abc import Iterator
from operator import itemgetter

import pyarrow.compute as pc

from pipeline.answers.answer import Fact, Part, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.logs.partitions import name_marker
from pipeline.detect import replica_divergence
from pipeline.model.advice import Step
from pipeline.model.errors import LostTable
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.text import format_value
from pipeline.report.words import Row, name_partition
from schemas import bronze, gold
from schemas.codes import ControlType


def find_batch(copy: CopyTables, replica: Row, offset: int) -> Row | None:
    """Returns the batch whose range of offsets includes this one."""
    includes = (pc.field("base_offset") <= offset) & (pc.field("last_offset") >= offset)
    return next(copy.read(bronze.BATCH, includes, replica_id=[replica["replica_id"]]), None)


def compare_record(copy: CopyTables, replica: Row, offset: int) -> Iterator[Part]:
    """Yields nothing unless a record has different outcomes, or only other replicas still hold it."""
    get_key = itemgetter("topic", "partition", "topic_id")
    peers = [row for row in copy.replicas if get_key(row) == get_key(replica)]
    is_compacted = any(offset < peer["history_start_offset"] for peer in peers)
    if len(peers) == 1 or not is_compacted or offset < copy.find_start(replica):
        return
    batches = {
        peer["replica_id"]: batch
        for peer in peers
        if (batch := find_batch(copy, peer, offset))
        if batch["records_count"] and not batch["is_control"]
    }
    if not batches:
        return
    place = f"{name_partition(replica)}@{offset}"
    finding = _find_difference(copy, replica, offset, next(iter(batches.values())))
    if finding and finding.certainty == PROVEN:
        text = f"What a consumer gets at {place} depends on the broker. {finding.title}."
        yield Fact(Word.DIFFERS, text, "replicas_differ")
    elif finding:
        text = f"What a consumer gets at {place} may depend on the broker. {finding.title}."
        yield Fact(Word.UNKNOWN, text, "replicas_may_differ")
    elif replica["replica_id"] not in batches and offset < replica["history_start_offset"]:
        text = (
            f"{place} is in a gap of the log on broker {format_value(replica['broker_id'])}, but another replica "
            "still has its batch. Each broker compacts its replica at its own time."
        )
        is_cleaned = offset < copy.find_cleaned_end(replica)
        yield Fact(Word.REMOVED if is_cleaned else Word.UNKNOWN, text, "on_other_replica")
    else:
        return
    for peer in sorted(peers, key=itemgetter("log_dir")):
        content = _describe_batch(copy, peer, batches.get(peer["replica_id"]), offset)
        yield Fact("Replica", f"Broker {format_value(peer['broker_id'])} {content}", "replica")
    if finding:
        text = "Read the finding before you act. It says whether the logs prove which replica is wrong:"
        yield Step(text, question=finding.finding_id[:12], kind="read_finding")


def _find_difference(copy: CopyTables, replica: Row, offset: int, batch: Row) -> Finding | None:
    candidates = [
        finding
        for finding in copy.findings
        if replica_divergence.is_about_outcomes(finding)
        and finding.partition_name == name_partition(replica)
        and finding.producer_id in (None, batch["producer_id"])
        and (finding.first_offset or 0) <= offset <= (finding.last_offset or 0)
    ]
    includes = (pc.field("first_offset") <= offset) & (pc.field("last_offset") >= offset)
    for finding in sorted(candidates, key=lambda finding: finding.certainty != PROVEN):
        try:
            if any(copy.read(gold.AFFECTED_RANGE, includes, finding_id=[finding.finding_id])):
                return finding
        except LostTable:  # `name_findings` reports the loss.
            return finding
    return None


def _describe_batch(copy: CopyTables, replica: Row, batch: Row | None, offset: int) -> str:
    if batch is None:
        if offset >= replica["log_end_offset"]:
            return "had not reached this offset when it was copied."
        return "has no record at this offset."
    if not batch["is_transactional"]:
        return "has the batch, which was written without a transaction."
    marker = copy.read_next(
        bronze.BATCH,
        "base_offset",
        offset,
        replica_id=[replica["replica_id"]],
        producer_id=[batch["producer_id"]],
        control_type=[ControlType.ABORT, ControlType.COMMIT],
    )
    if marker is None:
        return "has the batch, and no marker that ends its transaction."
    return f"has the batch. There, it is followed by {name_marker(marker)} at offset {marker['base_offset']}."
