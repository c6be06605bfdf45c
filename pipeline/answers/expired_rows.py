"""Says where the history of an incremental audit is not what the logs hold.

Expired runs take their rows with them, so the absence of a row then proves nothing. And a night keeps its rows when
the cleaner later removes the records.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from pipeline.answers.answer import Fact, Part
from pipeline.answers.copy_tables import CopyTables
from pipeline.report.words import join_some
from pipeline.storage.tables.history import TopicPartition
from schemas import silver
from schemas.codes import METADATA_TOPIC, TXN_TOPIC

EXPIRED = "expired_rows"
"""The kind of every fact that says that rows have expired."""
READ_AGAIN = "To see everything that the logs still hold, run the audit once with --read-all."


def describe_expired(copy: CopyTables, keys: Iterable[TopicPartition]) -> Iterator[Part]:
    """Warns that an answer lacks the oldest rows of some of these partitions, if it does."""
    places = [
        f"{key[0]}-{key[1]} before offset {offset}"
        for key in dict.fromkeys(keys)
        if (offset := copy.get_kept_offset(key))
    ]
    if places:
        text = (
            f"This answer does not cover {join_some(places)}, because the runs that stored those rows have expired. "
            f"More may have happened than it lists or counts. {READ_AGAIN}"
        )
        yield Fact("History", text, EXPIRED)


def describe_counted_logs(copy: CopyTables, starts: Mapping[TopicPartition, int]) -> Iterator[Part]:
    """Gives the limits of an answer that counts the records of partitions, each from some offset on."""
    starts = {
        key: max(start, copy.find_start(copy.partitions[key])) for key, start in starts.items()
    }
    yield from describe_expired(
        copy, (key for key, start in starts.items() if start < copy.get_kept_offset(key))
    )
    if names := [
        f"{key[0]}-{key[1]}" for key, start in starts.items() if copy.may_be_cleaned(key, start)
    ]:
        text = (
            f"The counts for {join_some(names)} include records that earlier runs stored. Compaction may have "
            "removed some of them since."
        )
        yield Fact("History", text, "compacted_since")


def describe_expired_of_writers(
    copy: CopyTables, column: str, values: Collection[object]
) -> Iterator[Part]:
    """Does what `describe_expired` does for transactional ids or producer ids, which may have written anywhere."""
    if not copy.expired_partitions:
        return
    keys = [
        (TXN_TOPIC, row["coordinator_partition"])
        for row in copy.read(silver.OWNER, None, **{column: values})
    ]
    others = (key for key in copy.expired_partitions if key[0] not in (TXN_TOPIC, METADATA_TOPIC))
    yield from describe_expired(copy, [*sorted(keys), *others])
