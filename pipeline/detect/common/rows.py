"""The rows of silver that several detectors judge, and the queries that select the unusual ones.

`docs/reference/silver-tables.md` explains the fields. A `describe` method makes a finding about a row, and `cite`
points into its log.
"""

from typing import NamedTuple, Unpack

from pipeline.model.affected_range import AffectedRange, Writer
from pipeline.model.finding import Finding, Place, Statement
from pipeline.model.query import Query, format_list
from pipeline.model.row_limit import RowLimit
from pipeline.replay.coordinator.transaction_state import ONGOING, PREPARE
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus, TxnJudgement
from pipeline.replay.markers.outcome import Basis, RecordOutcome
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.totals import UNJUDGED_ALIGNMENTS
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import Effect

NO_MARKER = "no_marker"
"""The kind of the open transactions in `UNUSUAL_TXNS`."""
_WILL_END = (TxnJudgement.OPEN, TxnJudgement.IN_FLIGHT)
FIRST_OF_TRANSACTION = "first record of the transaction"
"""The name of a piece of evidence. Stored findings have it too."""
_PLAIN_ALIGNMENTS = (
    MarkerAlignment.NONE,
    MarkerAlignment.ALIGNED,
    MarkerAlignment.CONTEXT,
    MarkerAlignment.IN_FLIGHT,
    MarkerAlignment.NOT_COPIED,
    MarkerAlignment.UNREADABLE,
)


class PartitionTxnRow(NamedTuple):
    """A row of `silver.partition_txn`. One that only a visit to the cluster shows has no replica and no counts."""

    copy: int
    topic: str
    partition: int
    producer_id: int
    is_open: bool
    replica_id: int = 0
    first_offset: int | None = None
    last_offset: int | None = None
    batch_count: int | None = None
    record_count: int | None = None
    min_epoch: int | None = None
    max_epoch: int | None = None
    first_append_ms: int | None = None
    marker_offset: int | None = None
    marker_type: int | None = None
    marker_epoch: int | None = None
    marker_coordinator_epoch: int | None = None
    marker_leader_epoch: int | None = None
    marker_ms: int | None = None
    coordinator_epoch_before: int | None = None
    transactional_id: str | None = None
    coordinator_partition: int | None = None
    transaction_offset: int | None = None
    transaction_epoch: int | None = None
    alignment: str = MarkerAlignment.NONE
    judgement: str | None = None
    outside: str | None = None
    zombie: str | None = None
    before_ms: int | None = None
    after_ms: int | None = None
    reason: str | None = None
    reason_code: str | None = None
    outcome_basis: str | None = None
    can_commit: bool | None = None

    @property
    def name(self) -> str:
        """The name of its partition."""
        return f"{self.topic}-{self.partition}"

    @property
    def basis(self) -> Basis | None:
        """What is known about the outcome of its records. None while that is for a coordinator to decide."""
        return None if self.outcome_basis is None else Basis(self.outcome_basis)

    @property
    def outcome(self) -> RecordOutcome | None:
        return self.basis.outcome if self.basis else None

    @property
    def open_offset(self) -> int:
        """The first offset of an open transaction, which always has one."""
        assert self.first_offset is not None
        return self.first_offset

    @property
    def has_stale_coordinator(self) -> bool:
        now = self.marker_coordinator_epoch
        before = self.coordinator_epoch_before
        return now is not None and before is not None and now < before

    def cite(self, offset: int | None, what: str) -> Place:
        return Place(self.topic, self.partition, offset, what)

    def cite_transaction(self) -> Place:
        return Place(
            TXN_TOPIC, self.coordinator_partition, self.transaction_offset, FIRST_OF_TRANSACTION
        )

    def name_records(
        self, effect: Effect, *, epoch: int | None = None, is_partial: bool = False
    ) -> list[AffectedRange]:
        """Returns the range of its records, or of those of one epoch. If `is_partial`, only some may be affected."""
        last = self.last_offset
        if self.first_offset is None or last is None or self.batch_count == 0:
            return []
        is_whole = not is_partial and (epoch is None or self.min_epoch == self.max_epoch)
        count = (self.record_count or None) if is_whole else None
        span = AffectedRange(
            self.topic,
            self.partition,
            self.first_offset,
            last,
            effect,
            record_count=count,
            is_exact=count == last - self.first_offset + 1,
            writer=None if is_partial else Writer(self.producer_id, epoch),
        )
        return [span]

    def describe_marker(self, **statement: Unpack[Statement]) -> Finding:
        return Finding(
            copy=self.copy,
            topic=self.topic,
            partition=self.partition,
            producer_id=self.producer_id,
            producer_epoch=self.marker_epoch,
            transactional_id=self.transactional_id,
            first_offset=self.marker_offset,
            last_offset=self.marker_offset,
            first_timestamp_ms=self.marker_ms,
            last_timestamp_ms=self.marker_ms,
            **statement,
        )

    def describe_data(
        self, *, producer_epoch: int | None, until_ms: int | None, **statement: Unpack[Statement]
    ) -> Finding:
        return Finding(
            copy=self.copy,
            topic=self.topic,
            partition=self.partition,
            producer_id=self.producer_id,
            producer_epoch=producer_epoch,
            transactional_id=self.transactional_id,
            first_offset=self.first_offset,
            last_offset=self.last_offset,
            first_timestamp_ms=self.before_ms,
            last_timestamp_ms=until_ms,
            **statement,
        )


_MAY_BE_TORN = (Reason.MAY_BE_SKIPPED, Reason.SURPLUS_ABORT)
UNUSUAL_TXNS = Query(
    PartitionTxnRow,
    f"""SELECT * FROM {{partition_txn}}
    WHERE is_open OR judgement IS NOT NULL OR outside IS NOT NULL OR zombie IS NOT NULL
        OR alignment NOT IN {format_list(_PLAIN_ALIGNMENTS + UNJUDGED_ALIGNMENTS)}
        OR marker_coordinator_epoch < coordinator_epoch_before OR reason_code IN {format_list(_MAY_BE_TORN)}""",
    needs=("partition_txn",),
    limit=RowLimit(
        "unusual transactions and markers",
        kinds=f"""if(is_open, '{NO_MARKER}', NULL), judgement, outside, zombie,
            if(alignment IN {format_list(_PLAIN_ALIGNMENTS)}, NULL, alignment),
            if(marker_coordinator_epoch < coordinator_epoch_before, 'stale_coordinator', NULL),
            if(reason_code IN {format_list(_MAY_BE_TORN)}, reason_code, NULL)""",
        order="coalesce(first_offset, marker_offset), producer_id, marker_offset",
        unless=f"judgement IN {format_list(_WILL_END)} AND outside IS NULL AND zombie IS NULL",
    ),
)
"""The partition transactions that are open or not plainly in order."""


class ExpectedMarkerRow(NamedTuple):
    """A row of `silver.transaction_partition`: an expected marker."""

    copy: int
    topic: str
    partition: int
    coordinator_partition: int
    transactional_id: str
    transaction_offset: int
    producer_id: int
    prepare_epoch: int | None
    state: int
    outcome: int | None
    prepare_offset: int | None
    prepare_ms: int | None
    complete_ms: int | None
    prepare_leader_epoch: int | None
    marker_ms: int | None
    status: str
    producer_epoch: int | None = None
    missing_sign: str | None = None

    @property
    def may_be_missing(self) -> bool:
        return self.status == MarkerStatus.MISSING or self.missing_sign is not None

    def cite_decision(self, what: str) -> Place:
        return Place(TXN_TOPIC, self.coordinator_partition, self.prepare_offset, what)


UNUSUAL_MARKERS = Query(
    ExpectedMarkerRow,
    f"""SELECT * FROM {{transaction_partition}}
    WHERE status = '{MarkerStatus.MISSING}' OR missing_sign IS NOT NULL OR state IN {format_list(PREPARE)}""",
    needs=("transaction_partition",),
    limit=RowLimit(
        "missing markers",
        kinds="status",
        order="prepare_ms, coordinator_partition, transaction_offset",
        unless=f"state IN {format_list(PREPARE)}",
    ),
)
"""The markers that are or may be missing, or whose transaction is decided but not complete."""


class OngoingTransaction(NamedTuple):
    """A row of `silver.transaction` that its coordinator holds open."""

    copy: int
    coordinator_partition: int
    transactional_id: str
    first_step_offset: int
    producer_id: int
    txn_timeout_ms: int
    start_ms: int | None
    ongoing_ms: int | None
    ongoing_leader_epoch: int | None


ONGOING_TRANSACTIONS = Query(
    OngoingTransaction,
    f"SELECT * FROM {{transaction}} WHERE state = {ONGOING:d} AND NOT is_ended",
    needs=("transaction",),
)


class Repeated(NamedTuple):
    """Offsets of a batch that hold sequences of the earlier batch at `other_offset`."""

    first_offset: int
    last_offset: int
    other_offset: int


class SequenceEvent(NamedTuple):
    """A row of `silver.sequence_event`."""

    copy: int
    topic: str
    partition: int
    replica_id: int
    producer_id: int
    offset: int
    last_offset: int
    kind: str
    producer_epoch: int
    first_sequence: int
    last_sequence: int
    previous_epoch: int | None
    previous_sequence: int | None
    previous_offset: int | None
    other_offset: int | None
    repeated: list[Repeated]
    unknown_below: int | None
    previous_leader_epoch: int | None
    leader_epoch: int | None
    is_transactional: bool
    timestamp_ms: int | None

    @property
    def name(self) -> str:
        """The name of its partition."""
        return f"{self.topic}-{self.partition}"

    def cite(self, offset: int | None, what: str) -> Place:
        return Place(self.topic, self.partition, offset, what)

    def name_records(self, effect: Effect, *parts: tuple[int, int]) -> list[AffectedRange]:
        """Returns the range of its batch, or those of some first and last offsets."""
        return [
            AffectedRange.from_offsets(self.topic, self.partition, first, last, effect)
            for first, last in parts or [(self.offset, self.last_offset or self.offset)]
        ]

    def describe(self, **statement: Unpack[Statement]) -> Finding:
        return Finding(
            copy=self.copy,
            topic=self.topic,
            partition=self.partition,
            producer_id=self.producer_id,
            producer_epoch=self.producer_epoch,
            first_offset=self.offset,
            last_offset=self.last_offset,
            first_timestamp_ms=self.timestamp_ms,
            last_timestamp_ms=self.timestamp_ms,
            **statement,
        )


SEQUENCE_EVENTS = Query(
    SequenceEvent,
    """SELECT /*+ BROADCAST(log) */ event.* FROM {sequence_event} AS event JOIN {replica} AS log USING (replica_id)
    WHERE kind <> 'first' OR is_complete""",
    needs=("sequence_event",),
    limit=RowLimit("batches with an irregular sequence or epoch", kinds="kind", order="`offset`"),
)
"""The irregular steps. A producer's first batch counts only in a log that lacks nothing."""


class CommittedOffset(NamedTuple):
    """A row of `silver.committed_offset`. Its topic and partition are the consumed ones."""

    copy: int
    offsets_partition: int
    record_offset: int
    group_id: str
    topic: str
    partition: int
    committed_offset: int | None
    commit_timestamp_ms: int | None
    producer_id: int | None
    producer_epoch: int | None
    is_transactional: bool
    outcome: str
    append_ms: int | None = None
    leader_epoch: int | None = None
    marker_offset: int | None = None
    previous_committed_offset: int | None = None
    previous_is_transactional: bool | None = None
    previous_record_offset: int | None = None
    race_ms: int | None = None
    group_member_count: int | None = None
    group_protocol: str | None = None

    @property
    def name(self) -> str:
        """The name of the consumed partition."""
        return f"{self.topic}-{self.partition}"

    @property
    def rewound(self) -> AffectedRange:
        """What a lower commit may repeat. A client commits after it has read, so it may have begun anywhere before."""
        is_by_tool = self.group_member_count == 0 and not self.is_transactional
        first = (self.committed_offset or 0) if is_by_tool else 0
        last = (self.previous_committed_offset or 0) - 1
        return AffectedRange.from_bounds(self, first, last, Effect.REPEATED)

    def cite(self, offset: int | None, what: str) -> Place:
        return Place(OFFSETS_TOPIC, self.offsets_partition, offset, what)

    def describe(self, **statement: Unpack[Statement]) -> Finding:
        return Finding(
            copy=self.copy,
            topic=self.topic,
            partition=self.partition,
            producer_id=self.producer_id,
            producer_epoch=self.producer_epoch,
            group_id=self.group_id,
            first_offset=self.record_offset,
            last_offset=self.record_offset,
            first_timestamp_ms=self.commit_timestamp_ms,
            last_timestamp_ms=self.append_ms,
            **statement,
        )


COMMIT_ORDER = "record_offset, offsets_partition"
UNUSUAL_COMMITS = Query(
    CommittedOffset,
    """SELECT * FROM {committed_offset}
    WHERE outcome IN ('pending', 'no_group')
        OR (outcome = 'materialised' AND committed_offset >= 0 AND committed_offset < previous_committed_offset)""",
    needs=("committed_offset",),
    limit=RowLimit(
        "unusual offset commits",
        kinds="if(outcome = 'materialised', 'regressed', outcome), if(is_transactional, 'transactional', NULL)",
        order=COMMIT_ORDER,
    ),
)
"""The commits that wait, were lost with their group, or went back."""

GROUP_CHANGES = """(
    SELECT copy, group_id, base_offset FROM {group_metadata} JOIN {replica} USING (replica_id) WHERE is_replayed
)"""
"""The offsets of the records that a coordinator writes when the members or assignments of a group change."""
