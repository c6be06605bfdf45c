"""Finds the proofs that came from a cut copy, now that a run has what that copy lacked.

A copy need not show its cut. For example, it lacks the last segment of `__consumer_offsets`, and so proves that a group
was overtaken. A later run supersedes a proof if both of these hold for the logs that the proof can rest on:

* It holds all that the proof's run held. So truncation, compaction and retention refute nothing.
* It shows that the earlier copy lacked records that already existed. Records that were written later refute nothing:
  a group that was overtaken, and has committed since, has still lost its input.

An unproven finding is also superseded by the same logs from cleanly stopped brokers, which leave less open.

The run then decides about the fault as if the output had no proof of it.

Tests: `tests/gold/test_cut_copies.py`.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cache
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_id.delivery import REMOVED
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.common.declarations import list_declared_outputs
from pipeline.detect.common.detector import Lifetime, Repair
from pipeline.detect.common.rows import UNUSUAL_TXNS
from pipeline.detect.replicas.classes import LOST_TAIL, TRUNCATED_LOG
from pipeline.detect.served_offset import POSSIBLY_USED
from pipeline.gold.proofs.logs import PresentLogs
from pipeline.gold.proofs.proof import InputKind, Proof
from pipeline.gold.registry.detectors import get_detector, get_fault_times
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query
from pipeline.model.text import sanitise
from pipeline.silver.facts import Facts, once_per_input
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import EndReason

ReadLogs = Callable[[str], Sequence[ReplicaFacts]]
"""Takes the id of an earlier run, and returns its replayed replicas. There are none if the run has expired."""

_SEEN_ONLY_ONCE = (LOST_TAIL, TRUNCATED_LOG, POSSIBLY_USED, REMOVED)
"""Their evidence is what a broker or a table held at some earlier time. No later copy has it."""
_get_producer = attrgetter("finding.topic", "finding.partition", "finding.producer_id")


class _LogPair(NamedTuple):
    """A partition in this run, and in the run of a proof. `earlier` is None if that run lacked it."""

    present: ReplicaFacts
    earlier: ReplicaFacts | None

    @property
    def earlier_end(self) -> int:
        return self.earlier.log_end_offset if self.earlier else 0

    @property
    def has_grown(self) -> bool:
        return self.present.log_end_offset > self.earlier_end

    @property
    def has_stopped_since(self) -> bool:
        """Whether the same records are now known to be all that the partition had when the whole cluster stopped."""
        was_open = self.earlier is not None and not self.earlier.is_one_instant
        return was_open and self.present.is_one_instant and not self.has_grown

    @property
    def has_filled_hole(self) -> bool:
        """Whether the earlier copy lacked or could not read a part before its end. Each broker has its own cleaner."""
        if self.earlier is None or self.earlier.broker_id != self.present.broker_id:
            return False
        begins_earlier = self.present.history_start_offset < self.earlier.history_start_offset
        return begins_earlier or self.earlier.is_damaged


class _Tail(NamedTuple):
    """The oldest times in a log from an offset on. `broker_ms` leaves out the times that clients have set."""

    replica_id: int
    end_offset: int
    any_ms: int | None
    broker_ms: int | None


class _NextCommit(NamedTuple):
    """The first commit of a group from an offset of `__consumer_offsets` on."""

    group_id: str
    offsets_partition: int
    end_offset: int
    record_offset: int
    append_ms: int | None


class _PipelineInput(NamedTuple):
    group_id: str
    topic: str | None


_PIPELINE_INPUTS = Query(
    _PipelineInput, "SELECT DISTINCT group_id, topic FROM {delivery}", needs=("delivery",)
)
_TAILS = Query(
    _Tail,
    """SELECT /*+ BROADCAST(tail) */ replica_id, end_offset, min(max_timestamp_ms) AS any_ms,
        min(max_timestamp_ms) FILTER (WHERE is_control OR is_coordinator) AS broker_ms
    FROM (
        SELECT replica_id, base_offset, max_timestamp_ms, is_control FROM {batch} WHERE :tails
        UNION ALL SELECT replica_id, base_offset, max_timestamp_ms, false FROM {txn_state} WHERE :tails
    ) JOIN {tails} AS tail USING (replica_id)
    WHERE base_offset >= end_offset AND max_timestamp_ms >= 0 GROUP BY replica_id, end_offset""",
    needs=("tails",),
    inputs={"tails": "replica_id bigint, end_offset bigint, is_coordinator boolean"},
)
_NEXT_COMMITS = Query(
    _NextCommit,
    """SELECT group_id, offsets_partition, end_offset, min(record_offset) AS record_offset, min(append_ms) AS append_ms
    FROM {committed_offset} JOIN {tails} USING (copy, group_id, offsets_partition)
    WHERE record_offset >= end_offset GROUP BY group_id, offsets_partition, end_offset""",
    needs=("tails", "committed_offset"),
    inputs={"tails": "copy int, group_id string, offsets_partition int, end_offset bigint"},
)


def find_superseded(logs: PresentLogs, proofs: Sequence[Proof], read_logs: ReadLogs) -> set[str]:
    """Returns the ids of the proofs about which this run knows all that their own run knew, and what it lacked."""
    if logs.facts.is_continued:
        return set()  # The detectors do not judge the records of earlier nights again.
    # The damage of a wrong marker can rest on the proof of a hang whose evidence is long gone.
    harmed = {
        _get_producer(proof)
        for proof in proofs
        if proof.finding.end_reason == EndReason.WRONG_MARKER
    }
    copies = _Copies(logs, read_logs)
    compared = [
        (proof, pairs)
        for proof in proofs
        if _rests_on_own_run(proof)
        and (not proof.points_to_commit or _can_judge_outcome(logs, proof))
        and _get_producer(proof) not in harmed
        and (pairs := copies.pair_logs(proof))
    ]
    tails = _Tails(logs, compared)
    return {proof.finding_id for proof, pairs in compared if tails.show_cut(proof, pairs)}


def _rests_on_own_run(proof: Proof) -> bool:
    """Whether all its evidence was in the input of the last run that found it, and can be in this one.

    A file, a store or a setting is checked by `repairs.py`.
    """
    finding = proof.finding
    if finding.end_reason or not proof.is_lasting:
        return False
    is_undeclared_repair = isinstance(proof.lifetime, Repair) and not proof.declaration
    if proof.lifetime in (Lifetime.FILES, Lifetime.RUN) or is_undeclared_repair:
        return False
    has_earlier_count = proof.counted is not None and (finding.extent or 0) > proof.counted.records
    has_earlier_ranges = any(span.is_recalled for span in finding.ranges)
    return not (has_earlier_count or has_earlier_ranges or finding.is_of(*_SEEN_ONLY_ONCE))


def _can_judge_outcome(logs: PresentLogs, proof: Proof) -> bool:
    """Whether a marker has ended the records of a hang, and the run has the coordinators' history of that time.

    Otherwise a commit is never forgotten, because it prevents an abort, or shows that an abort has done damage.
    """
    finding = proof.finding
    log = logs.replayed.get((finding.topic or "", finding.partition or 0))
    if log is None:
        return False
    coordinators = logs.facts.coverage.everything[log.copy]
    # Records before the first marker of a log have no time, so they need the whole history.
    began_ms = finding.first_timestamp_ms or 0
    has_history = coordinators.is_read and coordinators.frontier_ms < began_ms
    return has_history and _get_producer(proof) not in _list_open_producers(logs.facts)


@once_per_input
def _list_open_producers(facts: Facts) -> set[tuple[str, int, int]]:
    txns = facts.select(UNUSUAL_TXNS)
    return {(txn.topic, txn.partition, txn.producer_id) for txn in txns if txn.is_open}


class _Copies:
    """Compares the logs of this run with those of earlier runs."""

    def __init__(self, logs: PresentLogs, read_logs: ReadLogs) -> None:
        self._logs = logs
        # Thousands of proofs may ask the same.
        self._get_earlier = cache(lambda run_id: group_rows(read_logs(run_id), attrgetter("topic")))
        self._pair_topic = cache(self._pair_partitions)

    def pair_logs(self, proof: Proof) -> list[_LogPair]:
        """Returns the logs of a proof that have more than in its run. There are none if one of its logs has less."""
        run_id = proof.finding.proven_by
        if not run_id or not self._get_earlier(run_id) or self._logs.as_of_ms < proof.as_of_ms:
            return []
        pairs = []
        for topic in self._list_topics(proof):
            if (of_topic := self._pair_topic(run_id, topic, proof.input_kind)) is None:
                return []
            pairs += of_topic
        return pairs

    def _list_topics(self, proof: Proof) -> Iterable[str]:
        facts = self._logs.facts
        finding = proof.finding
        topics = {TXN_TOPIC, finding.topic}
        topics.update(part.topic for part in proof.records)
        topics.update(span.topic for span in finding.ranges)
        if finding.group_id is not None:
            topics.add(OFFSETS_TOPIC)
            topics.update(log.topic for log in list_declared_outputs(facts.config, finding))
            if get_detector(finding.code).rests_on_commits:
                graph = facts.get_topic_graph(0)
                topics |= graph.get_inputs(finding.group_id) | graph.get_outputs(finding.group_id)
            inputs = facts.select(_PIPELINE_INPUTS) if facts.config.pipelines else ()
            topics.update(row.topic for row in inputs if sanitise(row.group_id) == finding.group_id)
        return filter(None, topics)

    def _pair_partitions(self, run_id: str, topic: str, input_kind: str) -> list[_LogPair] | None:
        present = self._logs.by_topic.get(topic, {})
        by_length = sorted(self._get_earlier(run_id)[topic], key=attrgetter("log_end_offset"))
        for old in by_length:
            log = present.get(old.partition)
            if log is None or not self._holds_all(log, old, input_kind):
                return None
        longest = {old.partition: old for old in by_length}
        pairs = (_LogPair(log, longest.get(number)) for number, log in present.items())
        return [
            pair
            for pair in pairs
            if pair.has_grown or pair.has_filled_hole or pair.has_stopped_since
        ]

    def _holds_all(self, log: ReplicaFacts, earlier: ReplicaFacts, input_kind: str) -> bool:
        return (
            (not earlier.topic_id or log.topic_id == earlier.topic_id)
            and log.history_start_offset <= earlier.history_start_offset
            and log.log_end_offset >= earlier.log_end_offset
            and self._logs.get_copied(log).is_intact
            and self._logs.get_input_kind(log) in (InputKind.FILES, input_kind)
        )


class _Tails:
    """The records that follow the ends of earlier copies."""

    def __init__(
        self, logs: PresentLogs, compared: Sequence[tuple[Proof, Sequence[_LogPair]]]
    ) -> None:
        self._logs = logs
        tails = set()
        of_groups = set()
        for proof, pairs in compared:
            group_id = proof.finding.group_id
            for pair in pairs:
                log = pair.present
                tails.add(
                    (log.replica_id, pair.earlier_end, log.topic in (TXN_TOPIC, OFFSETS_TOPIC))
                )
                if group_id is not None and log.topic == OFFSETS_TOPIC:
                    of_groups.add((log.copy, group_id, log.partition, pair.earlier_end))
        self._tails = {
            (row.replica_id, row.end_offset): row
            for row in logs.facts.select(_TAILS, tails=sorted(tails))
        }
        self._commits = {
            (row.group_id, row.offsets_partition, row.end_offset): row
            for row in logs.facts.select(_NEXT_COMMITS, tails=sorted(of_groups))
        }

    def show_cut(self, proof: Proof, pairs: Sequence[_LogPair]) -> bool:
        """Whether the copy of a proof lacked records that it was taken to have."""
        if not proof.is_proven and all(pair.has_stopped_since for pair in pairs):
            return True
        if proof.points_to_commit:
            # Only a marker that the copy lacked shows that there was no hang.
            own = proof.finding.topic, proof.finding.partition
            pairs = [pair for pair in pairs if pair.present.key[1:] == own]
        return any(
            self._lacked_commit(proof, pair) or self._lacked_records(proof, pair) for pair in pairs
        )

    def _lacked_commit(self, proof: Proof, pair: _LogPair) -> bool:
        """Whether the group had committed again, by the time of that copy or by its own checkpoint."""
        log = pair.present
        commit = self._commits.get((proof.finding.group_id or "", log.partition, pair.earlier_end))
        if commit is None or log.topic != OFFSETS_TOPIC:
            return False
        if pair.earlier and commit.record_offset < (pair.earlier.high_watermark or 0):
            return True
        return commit.append_ms is not None and commit.append_ms <= proof.as_of_ms

    def _lacked_records(self, proof: Proof, pair: _LogPair) -> bool:
        """A good copy of running brokers lacks the records that came during the copying, but none before the fault."""
        finding = proof.finding
        _, fault_ms = get_fault_times(finding)
        is_same_moment = self._logs.as_of_ms == proof.as_of_ms
        if fault_ms is None and finding.group_id is not None and not is_same_moment:
            return False  # It is the state of a group or a job, which may have moved on since.
        if pair.has_filled_hole:
            return True
        if (tail := self._tails.get((pair.present.replica_id, pair.earlier_end))) is None:
            return False
        # The cut may have removed the newest times of the brokers. But a much later time is from a wrong clock.
        latest_ms = proof.as_of_ms + self._logs.facts.config.transaction_max_timeout_ms
        complete_until_ms = fault_ms if fault_ms and fault_ms <= latest_ms else 0
        if is_same_moment or (pair.earlier and pair.earlier.is_one_instant):
            complete_until_ms = max(complete_until_ms, proof.as_of_ms)
        # A client may give a new record an old time.
        oldest_ms = tail.any_ms if is_same_moment else tail.broker_ms
        return oldest_ms is not None and oldest_ms <= complete_until_ms
