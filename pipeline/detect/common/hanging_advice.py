"""What to do about a hanging transaction. Every abort comes after its cost and a check on the running cluster."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from pipeline.detect.common.open_transactions import SKIPPED_PARTITION, Outlook
from pipeline.detect.common.rows import (
    CommittedOffset,
    PartitionTxn,
)
from pipeline.model.advice import Advice, Step, format_option, make_command
from pipeline.model.text import (
    format_value,
    plural,
    sanitise,
)
from pipeline.replay.markers.txn_judgement import (
    LAST_EPOCH,
    LOST_ABORT,
    LOST_COMMIT,
    MAYBE_COMMITTED,
    SUCCEEDED,
)
from pipeline.replay.markers.visit_judgement import LISTED_LATER, OUTCOME_UNKNOWN
from schemas.codes import (
    OFFSETS_TOPIC,
)

_TOOL = "kafka-transactions.sh"
_LIST = make_command(_TOOL, "list")
_COMMITS_NAMED = 3
"""The advice names at most this many pending commits."""
_PLAIN_NAME = re.compile(r"[A-Za-z0-9._-]+")


def advise_hanging(
    outlook: Outlook,
    judgement: str,
    commits: Sequence[CommittedOffset],
    *,
    finds_offset: bool,
    is_redacted: bool,
) -> Advice:
    """Chooses the advice by the reason of the judgement, or else by the judgement.

    Args:
        outlook: The transaction.
        judgement: One of the classes, but never `snapshot_only`.
        commits: Its pending offset commits.
        finds_offset: All brokers can find a transaction by its first offset.
        is_redacted: The transactional id is a pseudonym.
    """
    txn, reason = outlook.txn, outlook.txn.reason or ""
    hang = _Hang(txn, commits, finds_offset, is_redacted)
    if by_reason := hang.advise_by_reason():
        return by_reason
    if judgement == "owner_not_copied":
        advice = Advice(
            f"Do not abort: it could tear a live transaction. To decide, {outlook.step}."
        )
    else:
        advice = hang.advise_by_judgement(judgement)
    if reason.endswith(MAYBE_COMMITTED):
        return Advice(hang.warn_of_commit(), advice)
    if reason.endswith(OUTCOME_UNKNOWN):
        can_save = not hang.is_offsets and txn.batch_count != 0
        return Advice(
            "The cluster's present state cannot show whether these records were committed and only their marker was "
            "lost; a whole audit with the history in __transaction_state can. ",
            "If they matter, save them first with a read_uncommitted consumer. "
            if can_save
            else "",
            advice,
        )
    return advice


@dataclass(frozen=True)
class _Hang:
    txn: PartitionTxn
    commits: Sequence[CommittedOffset]
    finds_offset: bool
    is_redacted: bool

    @property
    def is_offsets(self) -> bool:
        return self.txn.topic == OFFSETS_TOPIC

    @property
    def _owner(self) -> str:
        return format_value(self.txn.transactional_id)

    @property
    def _offsets(self) -> str:
        return f"offsets {self.txn.first_offset}..{format_value(self.txn.last_offset)}"

    def advise_by_reason(self) -> Advice | None:
        txn, owner = self.txn, self._owner
        save = f"First save the records at {self._offsets} with a read_uncommitted consumer. "
        succeeded = f"{owner} has another producer id now. "
        next_marker = (
            f"The next marker of {owner} in {txn.name} decides them as well: a COMMIT shows them, an ABORT hides them "
            "for good. "
        )
        never_ended = (
            f"{self._explain_cost()}These offsets were committed, and no marker will ever apply them: {succeeded}Set "
            "the group's offsets to the later ones before it starts, or it processes records twice. Check: "
            if self.is_offsets
            else f"These records were committed, and no marker will ever show them: {succeeded}{save}Then end the "
            "transaction and have them sent again. Check: "
        )
        return {
            LOST_COMMIT: Advice(
                f"Do not abort by hand: these records were committed, an abort hides them for good. {next_marker}",
                "" if self.is_offsets else save,
                "Do not stop or restart the application before it has committed a transaction with a record to "
                f"{txn.name}. {SKIPPED_PARTITION}",
            ),
            LOST_COMMIT + SUCCEEDED: Advice(never_ended, self._abort_unowned()),
            LOST_ABORT: Advice(
                f"These records were aborted. {next_marker}Stop its application before it commits there, and end them "
                "first. Check: ",
                self._abort_owned(),
            ),
            LOST_ABORT + SUCCEEDED: Advice(
                f"These records were aborted, and no marker will come: {succeeded}Check: ",
                self._abort_unowned(),
            ),
            LISTED_LATER: Advice(
                f"Do not abort: {owner} has a live transaction in this partition, which an abort could tear. "
                f"{next_marker}End the old client if it still runs."
            ),
            LAST_EPOCH: Advice(
                "Restarting the coordinator does not help: brokers from 4.0.0 to 4.2.2 can neither end nor abort a "
                "transaction of epoch 32767 (KAFKA-20090), and may leave others open that are over their timeout. "
                "Upgrade all brokers to 4.3.0 or later: the coordinator then aborts it, and its records have to be "
                "sent again. Where consumers cannot wait for that, stop the application, give it another "
                "transactional.id, and check: ",
                self._describe(),
                '; after an error ("could not be found" too), another state or another epoch, do not abort. Only if it '
                "is "
                "still Ongoing with ProducerEpoch 32767: ",
                self._make_abort(f"--start-offset {txn.first_offset}"),
            ),
        }.get(txn.reason or "")

    def advise_by_judgement(self, judgement: str) -> Advice:
        cost = self._explain_cost()
        coordinator = Advice(
            "CoordinatorId in the output of this command is that broker: ", self._describe()
        )
        return {
            "orphan_producer": Advice(cost, "First: ", self._abort_unowned()),
            "not_in_transaction": Advice(cost, "First: ", self._abort_owned()),
            "epoch_mismatch": Advice(
                cost,
                "End the old client first: it is a zombie, and find-hanging misses it while the id lists this "
                "partition. Then: ",
                self._abort_owned(),
            ),
            "prepare_stuck": Advice(
                "Do not abort by hand: the outcome is decided. Bring the partition's leader back, then restart the "
                "broker that leads the coordinator's partition: it resends the markers on loading. ",
                coordinator,
            ),
            "past_deadline": Advice(
                "Look at the coordinator: its abort scan does not run or its appends fail. Restart the leader of its "
                "__transaction_state partition. ",
                coordinator,
            ),
        }[judgement]

    def warn_of_commit(self) -> str:
        doubt = (
            "may have been committed: the copy does not show that every commit of "
            f"{self._owner} got its marker here."
        )
        if self.is_offsets:
            return f"These offsets {doubt} If they were, the group processes records twice after an abort. "
        return f"These records {doubt} Before anything else, save {self._offsets} with a read_uncommitted consumer. "

    def _explain_cost(self) -> str:
        """Says what an abort costs: records, or in `__consumer_offsets` what the groups read again."""
        if not self.is_offsets:
            count = self.txn.record_count
            if count == 0:
                return "Its records are already deleted, so an abort hides none. "
            records = "records" if count is None else f"{count} {plural(count, 'record')}"
            return (
                f"An abort hides its {records} from read_committed consumers for good: have them sent again where they "
                "matter. "
            )
        start = "An abort drops its offset commits, no record is lost: "
        names = [name for commit in self.commits for name in (commit.group_id, commit.topic)]
        if not names or not all(map(_PLAIN_NAME.fullmatch, names)):
            return f"{start}the consumer group goes on from its last commit and reads again what follows. "
        places = sorted(
            {(commit.topic, commit.partition, _describe_restart(commit)) for commit in self.commits}
        )
        named = ", ".join(words for *_, words in places[:_COMMITS_NAMED])
        more = f" and {len(places) - _COMMITS_NAMED} more" if len(places) > _COMMITS_NAMED else ""
        groups = ", ".join(sorted({commit.group_id for commit in self.commits}))
        return (
            f"{start}consumer group {groups} goes on from its last commit and reads again what follows, "
            f"{named}{more}. "
        )

    def _describe(self) -> Step:
        return make_command(_TOOL, "describe", format_option("--transactional-id", self._owner))

    def _make_abort(self, transaction: str) -> Step:
        topic = format_option("--topic", self.txn.topic)
        return make_command(_TOOL, "abort", topic, f"--partition {self.txn.partition}", transaction)

    def _abort_owned(self) -> Advice:
        name = self.txn.transactional_id
        if name and not self.is_redacted and sanitise(name) == name:
            check = Advice(
                self._describe(),
                f'; if it lists {self.txn.name}, the transaction is alive: do not abort. "could not be found" means '
                "that "
                "the id has expired; any other error proves nothing. Only if it does not list the partition, or has "
                "expired: ",
            )
        else:  # A pseudonym or an escaped name would look like an id that has expired.
            check = Advice(
                _LIST,
                f"; describe the TransactionalId of the row with ProducerId {self.txn.producer_id}, not the name in "
                "this "
                'report, which "could not be found". If that lists the partition, the transaction is alive: do not '
                "abort. "
                "An error proves nothing. Only if it does not list the partition, or there is no such row: ",
            )
        on_old_brokers = (
            f"describe it: there stop the producer of {self._owner} first, wait until its transaction timeout is "
            "over, then"
        )
        return Advice(check, self._abort(on_old_brokers))

    def _abort_unowned(self) -> Advice:
        return Advice(
            _LIST,
            f"; if a row has ProducerId {self.txn.producer_id}, the transaction may be alive: do not abort. An error, "
            "or an offline partition of __transaction_state, proves nothing. Only if no row has it: ",
            self._abort(
                "list transactions: there wait for transaction.max.timeout.ms, and only if the last stable offset has "
                "not moved"
            ),
        )

    def _abort(self, on_old_brokers: str) -> Advice:
        """Unless all brokers are new, the old command follows.

        Brokers before 3.0 came without the tool, and those before 2.8 refuse the one of Kafka 4. A broker takes no
        coordinator epoch below that of the producer's last marker in the partition, which may not be in the copy.
        """
        txn = self.txn
        abort = self._make_abort(f"--start-offset {txn.first_offset}")
        if self.finds_offset:
            return Advice(abort)
        epoch = txn.coordinator_epoch_before
        is_known = epoch is not None and epoch >= 0
        return Advice(
            abort,
            f" (brokers older than 3.0 cannot {on_old_brokers}, with the tools of Kafka 3.9: ",
            self._make_abort(
                f"--producer-id {txn.producer_id} --producer-epoch {txn.max_epoch} "
                f"--coordinator-epoch {epoch if is_known else 0}"
            ),
            ")"
            if is_known
            else "; if the broker refuses coordinator epoch 0, its log names the current one)",
        )


def _describe_restart(commit: CommittedOffset) -> str:
    if commit.previous_committed_offset is None:
        return f"{commit.name} as auto.offset.reset says"
    return f"{commit.name} from {commit.previous_committed_offset} instead of {format_value(commit.committed_offset)}"
