"""What to do about replicas that give consumers different records. A rebuild needs proof of which one is wrong."""

from collections.abc import Collection, Sequence

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.replicas.missed_markers import Miss, Support
from pipeline.detect.replicas.pairs import name_brokers
from pipeline.model.advice import Advice, Case, Step, format_option, make_command
from schemas.codes import OFFSETS_TOPIC

_DO_NOT_ABORT = (
    "Do not abort by hand. An ABORT marker would hide the records even if they were committed."
)
_PREVENTION = (
    "A replica misses markers and tombstones if it is behind for longer than delete.retention.ms. Keep that setting "
    "above the longest outage of a broker."
)
_SAVE = Step(
    "Save the folder of this partition on every broker, before a cleaner removes more.",
    saves_records=True,
)
_PROTECT_GROUPS = (
    "Another leader may give the groups of this partition other offsets, or none, and then auto.offset.reset decides. "
    "So before you change the leader, stop those groups and note their offsets. Afterwards, check where each has to "
    "continue, and set that offset before you start it."
)
UNDECIDED = Advice(
    "This run does not prove which replica is right. Do not delete or rebuild a replica of this partition yet, "
    "and do not abort a transaction by hand.",
    _SAVE,
    Step(
        "Print the records of this finding from the saved folders, with kafka-dump-log.sh. Check in the application "
        "whether they were committed, and whether their keys were deleted later."
    ),
    Step("Let a broker whose replica agrees with the application lead the partition."),
    _PREVENTION,
)


def advise(topic: str, proven: Sequence[Miss], of_partition: Collection[Miss]) -> Advice:
    """Returns the advice for the proven misses of a finding, which may be none."""
    repair = _choose_repair(proven, of_partition)
    return Advice(_PROTECT_GROUPS, repair) if topic == OFFSETS_TOPIC else repair


def _choose_repair(proven: Sequence[Miss], of_partition: Collection[Miss]) -> Advice:
    """A replica with any miss in the partition is no source for another."""
    if not proven:
        return UNDECIDED
    wrong = {miss.replica for miss in proven}
    sources = {source for miss in proven for source in miss.sources}
    sources -= {miss.replica for miss in of_partition}
    is_open = any(miss.marker is None for miss in proven)
    warning = _DO_NOT_ABORT if is_open else ""
    if sources:
        return Advice(warning, _advise_rebuild(wrong, sources), _PREVENTION)
    others = {other for miss in proven for other in miss.others}
    if others <= {miss.replica for miss in of_partition if miss.support is not Support.FILE_GAP}:
        return UNDECIDED
    return Advice(
        warning,
        "Do not rebuild the replica. The other logs may lack the marker too, and a new replica would then have the "
        "same fault.",
        _SAVE,
        _keep_from_leading(wrong),
        Step(
            "Check in the application whether the records were committed. The producer's next marker in this "
            "partition ends a transaction that is still open, so it must have the same outcome."
        ),
    )


def _keep_from_leading(wrong: Collection[ReplicaFacts]) -> Step:
    return Step(
        f"Keep {name_brokers(wrong)} from leading the partition. Put another in-sync replica first in its list of "
        "replicas with kafka-reassign-partitions.sh, and run a preferred election with kafka-leader-election.sh."
    )


def _advise_rebuild(wrong: Collection[ReplicaFacts], sources: Collection[ReplicaFacts]) -> Advice:
    replica = next(iter(wrong))
    leaders = " or ".join(sorted(name_brokers([source]) for source in sources))
    return Advice(
        _SAVE,
        _keep_from_leading(wrong),
        Step(f"Check that {leaders} leads partition {replica.partition}:", settles=()),
        make_command("kafka-topics.sh", "--describe", format_option("--topic", replica.topic)),
        Case("If it does not, stop. A new replica copies the log of the leader."),
        Step(
            f"Rebuild the replica on {name_brokers(wrong)}: reassign the partition without it, wait until that has "
            "finished, and add it again. Keep the same leader, and at least min.insync.replicas replicas.",
            is_irreversible=True,
        ),
        Step(
            f"Check the consumers, state stores and groups that have read the partition from {name_brokers(wrong)}."
        ),
        Step(
            "Copy or fetch the logs into an empty folder, and audit them. A continued copy may keep the old batches."
        ),
    )
