"""Finds committed offsets that a group coordinator withholds, although its log has no commit to wait for.

A coordinator answers UNSTABLE_OFFSET_COMMIT while a commit waits for replication or for its marker. Such a commit lies
at or after the last stable offset of the group's partition of `__consumer_offsets`. So for each unstable offset, the
visit reads that partition from there on, and asks again. It stops when it meets a commit or gets the offset.

Source: `GroupMetadata.hasPendingOffsetCommitsForTopicPartition`, `OffsetMetadataManager.fetchOffsets`.
"""

import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

from pipeline.bronze.cluster.client import Answers, Client
from pipeline.bronze.cluster.messages import (
    LATEST,
    EpochOffset,
    Fetched,
    PartitionInfo,
    Refusal,
    TopicPartition,
    UnsupportedRequest,
)
from pipeline.bronze.cluster.visit.pending_commits import (
    MOST_FETCHES,
    decode_commits,
    split_batches,
)
from pipeline.bronze.cluster.visit.requests import Requests, VisitObstacle, explain_refusal
from pipeline.wire.batch import CONTROL_MASK
from pipeline.wire.errors import WireError
from pipeline.wire.log_dir import partition_for
from pipeline.wire.sidecars.visit_file import UnstableOffset, VisitDoubt
from schemas.codes import OFFSETS_TOPIC

PAUSES_S = (0.02, 0.1, 0.4, 1, 2, 2)
"""Together they outlast the default of `offsets.commit.timeout.ms`, after which a coordinator gives up a write."""
MOST_SEARCH_S = 10
GROUPS_PER_REQUEST = 100
UNUSED_GROUP = "~audit-probe"
"""A refusal of this name shows that the list of groups may be incomplete."""
_PERMISSION = "Describe on all groups"


@dataclass
class GroupCheck:
    """What the group coordinators have shown.

    Attributes:
        causes: Why some groups were not checked. They name no group, topic or host.
    """

    unstable: list[UnstableOffset] = field(default_factory=list)
    doubts: list[VisitDoubt] = field(default_factory=list)
    causes: set[str] = field(default_factory=set)

    def list_notes(self) -> list[str]:
        return [
            f"not every group was checked for offsets that stay unstable without a transaction, because {cause}."
            for cause in sorted(self.causes)
        ]


def check_groups(
    requests: Requests,
    partitions: Mapping[TopicPartition, PartitionInfo],
    selected: Collection[TopicPartition],
) -> GroupCheck:
    """Checks the offsets of all groups for the selected partitions."""
    logs = {key.partition: log for key, log in partitions.items() if key.topic == OFFSETS_TOPIC}
    by_topic = defaultdict(set)
    for key in selected:
        by_topic[key.topic].add(key)
    brokers = sorted({log.leader for log in logs.values() if log.leader is not None})
    answers = requests.ask_brokers(
        brokers, lambda broker: _Coordinator(requests.client, broker, logs).check(by_topic)
    )
    total = GroupCheck()
    for answer in answers.values():
        if isinstance(answer, VisitObstacle):
            total.causes.add("a coordinator did not answer")
            continue
        total.unstable += answer.unstable
        total.doubts += answer.doubts
        total.causes |= answer.causes
    return total


class _Coordinator:
    """Checks the groups of one broker. `logs` has the partitions of `__consumer_offsets` by their number."""

    def __init__(self, client: Client, broker: int, logs: Mapping[int, PartitionInfo]) -> None:
        self._client = client
        self._broker = broker
        self._logs = logs
        self._result = GroupCheck()

    def check(self, selected: Mapping[str, set[TopicPartition]]) -> GroupCheck:
        try:
            if suspects := self._search(selected):
                self._watch(suspects)
        except UnsupportedRequest:
            self._result.causes.add("that needs Kafka 3.0 or newer")
        return self._result

    def _search(self, selected: Mapping[str, set[TopicPartition]]) -> set[UnstableOffset]:
        """Returns the offsets that are unstable now."""
        groups = [UNUSED_GROUP, *self._list_groups()]
        deadline = time.monotonic() + MOST_SEARCH_S
        suspects: set[UnstableOffset] = set()
        for start in range(0, len(groups), GROUPS_PER_REQUEST):
            if time.monotonic() > deadline:
                self._result.causes.add(f"the check is limited to {MOST_SEARCH_S} seconds")
                break
            answers = self._ask(dict.fromkeys(groups[start : start + GROUPS_PER_REQUEST]))
            # A partition whose first commit is pending is in the answer only if the request names it.
            unlisted: dict[str, set[TopicPartition]] = defaultdict(set)
            for group, offsets in answers.items():
                for topic in {key.topic for key in offsets} & selected.keys():
                    if keys := selected[topic].difference(offsets):
                        unlisted[group] |= keys
            suspects |= self._select_unstable(answers) | self._select_unstable(self._ask(unlisted))
        return {suspect for suspect in suspects if suspect.topic in selected}

    def _watch(self, suspects: set[UnstableOffset]) -> None:
        positions = self._list_ends(suspects, read_committed=True)
        for pause_s in PAUSES_S:
            ends = self._list_ends(suspects, read_committed=False)
            time.sleep(pause_s)
            for number in positions.keys() & ends.keys():
                committed, positions[number] = self._read_log(
                    number, positions[number], ends[number]
                )
                suspects -= committed
            wanted = defaultdict(list)
            for suspect in suspects:
                wanted[suspect.group_id].append(TopicPartition(suspect.topic, suspect.partition))
            suspects &= self._select_unstable(self._ask(wanted))
            if not suspects:
                return
        # While the old coordinator loads any partition, it applies no markers, and refuses to list its groups.
        groups = set(self._list_groups())
        for suspect in sorted(suspects):
            number = suspect.offsets_partition
            is_log_read = number in ends and positions.get(number, -1) >= ends[number]
            if is_log_read and suspect.group_id in groups:
                self._result.unstable.append(suspect)
            else:
                self._result.doubts.append(_describe_undecided(suspect))

    def _list_groups(self) -> list[str]:
        groups = self._client.list_groups(self._broker)
        if isinstance(groups, Refusal):
            self._note(groups)
            return []
        return list(groups)

    def _note(self, refusal: Refusal) -> None:
        self._result.causes.add(explain_refusal(refusal, _PERMISSION).cause)

    def _ask(
        self, wanted: Mapping[str, Iterable[TopicPartition] | None]
    ) -> dict[str, Answers[int]]:
        if not wanted:
            return {}
        answers = {}
        for group, answer in self._client.fetch_group_offsets(self._broker, wanted).items():
            if not isinstance(answer, Refusal):
                answers[group] = answer
                continue
            has_no_offsets = group == UNUSED_GROUP or answer.name == "GROUP_ID_NOT_FOUND"
            if answer.is_missing_right or not has_no_offsets:
                self._note(answer)
        return answers

    def _select_unstable(self, answers: Mapping[str, Answers[int]]) -> set[UnstableOffset]:
        return {
            UnstableOffset(
                group, key.topic, key.partition, partition_for(group, len(self._logs)), self._broker
            )
            for group, offsets in answers.items()
            for key, offset in offsets.items()
            if isinstance(offset, Refusal) and offset.name == "UNSTABLE_OFFSET_COMMIT"
        }

    def _list_ends(
        self, suspects: Iterable[UnstableOffset], *, read_committed: bool
    ) -> dict[int, int]:
        """Returns the last stable offset or the log end of their partitions of `__consumer_offsets`."""
        logs = {self._logs[suspect.offsets_partition] for suspect in suspects}
        answers = self._client.list_offsets(
            self._broker,
            logs,
            LATEST,
            read_committed=read_committed,
            any_replica=not read_committed,
        )
        return {
            key.partition: end.offset
            for key, end in answers.items()
            if isinstance(end, EpochOffset)
        }

    def _read_log(self, number: int, offset: int, end: int) -> tuple[set[UnstableOffset], int]:
        """Returns the offsets that have a commit in a part of a log, and how far that part could be read."""
        log = self._logs[number]
        committed: set[UnstableOffset] = set()
        for _ in range(MOST_FETCHES):
            if offset >= end:
                break
            fetched = self._client.fetch(self._broker, {log: offset}).get(log.key)
            if not isinstance(fetched, Fetched) or not fetched.records:
                break
            try:
                for header, batch in split_batches(fetched.records):
                    if not header.attributes & CONTROL_MASK:
                        committed.update(
                            UnstableOffset(
                                row.group_id, row.topic, row.partition, number, self._broker
                            )
                            for row in decode_commits(batch).values()
                        )
                    offset = header.base_offset + header.last_offset_delta + 1
            except WireError:
                break
        return committed, offset


def _describe_undecided(suspect: UnstableOffset) -> VisitDoubt:
    return VisitDoubt(
        f"group {suspect.group_id} could not read its offset for {suspect.topic}-{suspect.partition} during the "
        "check (UNSTABLE_OFFSET_COMMIT). It is not known whether a commit is in progress, because "
        f"{OFFSETS_TOPIC}-{suspect.offsets_partition} could not be read to its end, or the coordinator is loading",
        ((OFFSETS_TOPIC, suspect.offsets_partition),),
    )
