"""Says what an incremental audit read, and what it could not check."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.bronze.coverage.nights.night import Night
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.summary import AcceptedGap, FullReads

_NAMED = 5


def summarise_full_reads(night: Night, replicas: Sequence[ReplicaFacts]) -> dict[str, FullReads]:
    """Counts the partitions that were read in full for each reason, and names the first ones."""
    names = defaultdict(list)
    for replica in sorted(replicas, key=lambda replica: (replica.topic, replica.partition)):
        if replica.is_replayed and (reason := night.logs[replica.replica_id].reason):
            names[reason.value].append(f"{replica.topic}-{replica.partition}")
    return {reason: {"count": len(own), "named": own[:_NAMED]} for reason, own in names.items()}


def list_night_doubts(
    night: Night,
    replicas: Sequence[ReplicaFacts],
    irregular_ids: Collection[int],
    accepted: Iterable[AcceptedGap] = (),
) -> Iterator[Doubt]:
    """Yields what fell between two runs. `irregular_ids` are the replicas with a new irregular sequence or epoch."""
    accepted_keys = {(gap["topic"], gap["partition"]) for gap in accepted}
    for replica in replicas:
        if (log := night.logs.get(replica.replica_id)) is None:
            continue
        key = replica.topic, replica.partition
        name = f"{replica.topic}-{replica.partition}"
        if log.gap_offset is not None and key not in accepted_keys:
            message = (
                f"Offsets {log.gap_offset} to {log.gap_end_offset - 1} of {name} were not checked. The last run that "
                "read the partition ended before them, and this copy begins after them. If retention removed them, "
                "audit more often, keep the topic's records longer, or name the topic in the setting accept_gaps."
            )
            yield make_doubt(DoubtKind.RETENTION_GAP, message, *key)
        if replica.replica_id in irregular_ids and log.kept_offset > log.cleaned_offset:
            message = (
                f"A batch in {name} does not continue the sequence of its producer. It could not be compared with the "
                f"batches before offset {log.kept_offset}, because the runs that stored them have expired. The next "
                "run reads this partition in full. To check it now, run the audit again with --read-all."
            )
            yield make_doubt(DoubtKind.EXPIRED_ROWS, message, *key)
