"""`producer_id_block`: the controller handed out the same producer ids twice.

Promise: The controller gives producer ids to brokers in blocks of 1,000, and it gives out each block only once
(KIP-730; Kafka: `ProducerIdControlManager`).

Rule: A block in `__cluster_metadata` shares ids with an earlier block (`overlap`). The audit also compares each block
with the ids that a metadata snapshot, or a migration from ZooKeeper, records as used.

Normal: Some ids are never used, because a broker takes a new block each time that it starts.

Refuted by: A metadata log that was put together from the files of different clusters.
"""

# Tests: `tests/detect/test_cluster_history.py`, `tests/detect/test_plants.py`.

from collections.abc import Iterator

from pipeline.detect.common.detector import Detector, DetectorCoverage, FindingClass
from pipeline.detect.common.metadata_evidence import cite_metadata
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import MAJOR, PROVEN, Finding
from pipeline.model.premises import Premise
from pipeline.model.text import format_utc
from pipeline.replay.cluster_history import ProducerIdBlock
from pipeline.silver.facts import Facts
from schemas.codes import METADATA_TOPIC

CODE = "producer_id_block"
OVERLAP = FindingClass(
    CODE,
    "overlap",
    (MAJOR,),
    PROVEN,
    "Two blocks of producer ids overlap.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        Step("Look for these producer ids in the other findings and in the table silver.owner."),
        Step("Find out whether the metadata log was restored or migrated at that time."),
        "A broker takes a new block when it restarts, and a producer without a transactional id takes a new id when it "
        "restarts. A transactional id keeps its producer id.",
    ),
)
CLASSES = (OVERLAP,)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each block that overlaps an earlier one."""
    for copy, history in facts.plan.histories.items():
        pairs = list(_find_overlaps(history.producer_id_blocks))
        records = {block.offset: _name_ids(block) for pair in pairs for block in pair}
        places = cite_metadata(facts, copy, records)
        for earlier, later in pairs:
            first = max(earlier.first_producer_id, later.first_producer_id)
            last = min(earlier.last_producer_id, later.last_producer_id)
            yield Finding(
                copy=copy,
                label=OVERLAP.name,
                title=f"The producer ids {first}..{last} were handed out twice",
                explanation=f"{_describe(earlier)} {_describe(later)} If two producers with the same id write to "
                "one partition, the broker may drop batches as duplicates. A marker of one producer also ends the "
                "transaction of the other.",
                places=[
                    places[block.offset] for block in (later, earlier) if not block.is_snapshot
                ],
                topic=METADATA_TOPIC,
                partition=0,
                first_offset=later.offset,
                last_offset=later.offset,
                first_timestamp_ms=later.timestamp_ms,
                last_timestamp_ms=later.timestamp_ms,
            )


def _find_overlaps(
    blocks: list[ProducerIdBlock],
) -> Iterator[tuple[ProducerIdBlock, ProducerIdBlock]]:
    highest = -1
    for index, block in enumerate(blocks):
        first = block.first_producer_id
        last = block.last_producer_id
        if block.broker_id is not None and first <= highest:
            for earlier in reversed(blocks[:index]):
                if earlier.first_producer_id <= last and first <= earlier.last_producer_id:
                    yield earlier, block
                    break
        highest = max(highest, last)


def _name_ids(block: ProducerIdBlock) -> str:
    return f"ids {block.first_producer_id}..{block.last_producer_id}"


def _describe(block: ProducerIdBlock) -> str:
    if block.broker_id is None:
        return f"By {format_utc(block.timestamp_ms)}, {_name_ids(block)} had been handed out."
    return f"Broker {block.broker_id} got {_name_ids(block)} at {format_utc(block.timestamp_ms)}."


DETECTOR = Detector(
    CODE,
    (),
    find,
    classes=CLASSES,
    refuted_by="a metadata log that was put together from the files of different clusters",
    coverage=DetectorCoverage(
        explain_skip=lambda facts: None if facts.plan.histories else f"needs {METADATA_TOPIC}"
    ),
)
