"""Finds leaders elected outside the ISR. `__cluster_metadata` shows them after the replicas agree again."""

from collections import defaultdict
from typing import NamedTuple

from pipeline.bronze.inputs.inventory import Replica
from pipeline.detect.common.metadata_evidence import cite_metadata
from pipeline.model.finding import Place
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_utc
from pipeline.replay.cluster_history import UNCLEAN, ClusterHistory, PartitionState
from pipeline.silver.facts import Facts

_NEAR_MS = 60_000


class UncleanElection(NamedTuple):
    """An election, with its record.

    Attributes:
        start_offset: Where the new leader continued the partition, if a copied replica still shows that.
        out_of_sync_ms: Since when the new leader is known to have been outside the ISR.
    """

    state: PartitionState
    place: Place
    start_offset: int | None
    out_of_sync_ms: int

    def may_explain(self, time_ms: int | None) -> bool:
        """Whether something written at this time may have been lost, or may directly follow the loss."""
        return self.out_of_sync_ms <= (time_ms or 0) <= self.state.timestamp_ms + _NEAR_MS

    def describe(self) -> str:
        return f"broker {self.state.leader} was elected at {format_utc(self.state.timestamp_ms)} while outside the ISR"


Elections = dict[tuple[int, str, int], list[UncleanElection]]
"""By copy, topic and partition, oldest first."""


def find_unclean_elections(facts: Facts) -> Elections:
    """Leaves out topics that were deleted, even if only the topic id of the copied folders shows it."""
    in_use = (replica for replica in facts.plan.replicas if not replica.suffix)
    folders = group_rows(in_use, lambda replica: (replica.copy, replica.topic, replica.partition))
    elections: Elections = defaultdict(list)
    for copy, history in facts.plan.histories.items():
        live = {topic.topic_id for topic in history.live_topics.values()}
        states = [
            row for row in history.partitions if row.election == UNCLEAN and row.topic_id in live
        ]
        places = cite_metadata(facts, copy, {state.offset: "the election" for state in states})
        for state in states:
            key = copy, state.topic, state.partition
            replicas = [log for log in folders[key] if log.topic_id in (None, state.topic_id)]
            if replicas or not folders[key]:
                start_offset = _find_start_offset(replicas, state.leader_epoch)
                elections[key].append(
                    UncleanElection(
                        state,
                        places[state.offset],
                        start_offset,
                        _find_out_of_sync_ms(history, state),
                    )
                )
    return dict(elections)


def _find_out_of_sync_ms(history: ClusterHistory, election: PartitionState) -> int:
    since_ms = election.timestamp_ms
    for state in reversed(
        history.list_states(election.topic, election.partition, election.topic_id)
    ):
        if state.offset < election.offset:
            if election.leader in state.isr:
                break
            since_ms = state.timestamp_ms
    return since_ms


def _find_start_offset(replicas: list[Replica], leader_epoch: int) -> int | None:
    """The first entry of a `leader-epoch-checkpoint` moves with the log start, so it counts only at offset 0."""
    starts = []
    for replica in replicas:
        later = [entry for entry in replica.leader_epochs if entry[0] >= leader_epoch]
        if later and (later[0] != replica.leader_epochs[0] or later[0][1] == 0):
            starts.append(later[0])
    return min(starts)[1] if starts else None
