"""Answers for a group or transactional id that a text names, but that the internal topics do not hold."""

from collections.abc import Iterator

from pipeline.answers.answer import Cause, Fact, Part, Word, decide, weigh
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.expired_rows import EXPIRED, describe_expired
from pipeline.answers.logs.partitions import is_partly_read
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_ELSEWHERE: Cause[bool] = Cause(
    "other_cluster",
    "The client uses another cluster, or it started after the logs were copied.",
)
_GROUP_CAUSES: tuple[Cause[bool], ...] = (
    Cause(
        "offsets_elsewhere",
        "The consumer assigns its partitions itself and commits no offsets to Kafka. Spark and many database "
        "loaders keep their offsets elsewhere.",
        "Take the offset from the consumer's own log or store, and ask for TOPIC-PARTITION@OFFSET.",
    ),
    Cause("never_joined", "The consumer has never managed to join its group or to commit."),
    Cause(
        "removed",
        "The group expired or was deleted, and compaction has removed its records.",
        condition=lambda is_complete: decide(refuted=is_complete),
    ),
    _ELSEWHERE,
)
_ID_CAUSES: tuple[Cause[bool], ...] = (
    Cause("never_initialised", "No call of initTransactions with this id has succeeded."),
    Cause(
        "removed",
        "The id expired, and compaction has removed its records.",
        condition=lambda is_complete: decide(refuted=is_complete),
    ),
    _ELSEWHERE,
)
"""The evidence is whether the topic still has every record that was written to it."""


def is_whole(copy: CopyTables, topic: str) -> bool:
    """Whether all partitions of an internal topic were read to their ends, as far as the input can show that."""
    replicas = {number: row for (name, number), row in copy.partitions.items() if name == topic}
    if not replicas or any(is_partly_read(copy, row) for row in replicas.values()):
        return False
    # A broker's checkpoints also list the partitions whose directories were not copied.
    listed_partitions = {row["partition"] for row in copy.read(bronze.SIDECAR, topic=[topic])}
    listed_partitions.update(
        number for doubt in copy.doubts for name, number in doubt.partitions if name == topic
    )
    is_counted = bool(listed_partitions) or len(replicas) > 1
    return is_counted and listed_partitions | set(range(max(replicas))) <= replicas.keys()


def answer_absent(copy: CopyTables, name: str, *, is_group: bool) -> Iterator[Part]:
    """Says nothing if the topic that would hold the name was not read whole, or if the name may be cut off."""
    pieces = [list(copy.groups)] if is_group else copy.ids.search(name)
    if any(other.startswith((f"{name} ", f"{name}: ")) for piece in pieces for other in piece):
        return
    topic, noun, causes = (
        (OFFSETS_TOPIC, "group", _GROUP_CAUSES)
        if is_group
        else (TXN_TOPIC, "transactional id", _ID_CAUSES)
    )
    if is_group and copy.has_expired(topic):
        text = f"The kept runs hold nothing about group {name}. A group without committed offsets may still exist."
        yield Fact(Word.UNKNOWN, text, EXPIRED)
        yield from describe_expired(copy, (key for key in copy.partitions if key[0] == topic))
    elif is_whole(copy, topic):
        text = f"The audit read {topic}, and it holds no {noun} {name}. You do not need to copy that topic again."
        yield Fact(Word.ABSENT, text)
        is_complete = all(copy.has_all_rows(key) for key in copy.partitions if key[0] == topic)
        # An incremental audit keeps the steps of an id that it has forgotten.
        if not is_group and any(copy.scan(silver.COORDINATOR_STEP, transactional_id=[name])):
            is_complete = False
        yield weigh(f"Kafka does not know {name}", causes, is_complete)
