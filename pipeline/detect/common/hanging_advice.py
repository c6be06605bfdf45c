"""What to do about a hanging transaction.

The advice follows from whether its records were committed (`pipeline.replay.markers.outcome`). Without that value
there is no abort, and every abort comes after its cost and after a check on the running cluster.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum, auto
from itertools import count
from typing import NamedTuple

from pipeline.cluster.sasl import MSK_IAM
from pipeline.detect.common.open_transactions import SKIPPED_PARTITION, Outlook
from pipeline.detect.common.rows import CommittedOffset, PartitionTxn
from pipeline.model.advice import (
    CONSOLE_CONSUMER,
    END_OF_PARAGRAPH,
    Advice,
    Step,
    format_option,
    make_command,
)
from pipeline.model.text import format_value, sanitise
from pipeline.replay.markers.outcome import Basis, RecordOutcome
from pipeline.replay.markers.txn_judgement import UNLISTED
from schemas.codes import OFFSETS_TOPIC

_TOOL = "kafka-transactions.sh"
_COMMITS_NAMED = 3
"""The advice names at most this many pending commits."""
_PLAIN_NAME = re.compile(r"[A-Za-z0-9._-]+")
_PRINT_RECORDS = (
    "--property print.offset=true --property print.key=true --property print.headers=true"
)
_PRINT_COMMITS = "--formatter org.apache.kafka.tools.consumer.OffsetsMessageFormatter"
_MOST_MESSAGES = 2**31 - 1
_WHY_UNKNOWN = {
    Basis.PARTLY_LOST_COMMIT: "A commit lost its marker in {partition}, but some of the {records} may not belong "
    "to that commit.",
    Basis.SIGNS_OF_LOST_COMMIT: "There are signs of a lost COMMIT marker: {owner} committed a transaction "
    "that fits the last batch.",
    Basis.MARKERS_UNKNOWN: "The producer has committed to {partition} before, and it could not be shown that each of "
    "those commits got its marker.",
    Basis.HISTORY_CUT: "The history that was read from __transaction_state does not cover the time at which they "
    "were written.",
    Basis.HISTORY_NOT_READ: "The history in __transaction_state could not be read.",
}


class Stage(IntEnum):
    """The order of instructions. Facts are not steps."""

    FACT = auto()
    CAUSE = auto()
    COST = auto()
    SAVE = auto()
    STOP = auto()
    COMMIT = auto()
    CHECK = auto()
    ABORT = auto()
    OLD_ABORT = auto()
    REPAIR = auto()
    PREVENTION = auto()

    @property
    def is_step(self) -> bool:
        return Stage.COST < self < Stage.PREVENTION


class Instruction(NamedTuple):
    """Whole sentences, perhaps a command to which they lead, and what the output of that command means."""

    stage: Stage
    text: str
    command: str | None = None
    result: str = ""


def join_instructions(instructions: Iterable[Instruction]) -> Advice:
    """Makes the advice of one finding."""
    parts: list[Step] = []
    numbers = count(1)
    for stage, text, command, result in instructions:
        separator = ". " if parts and parts[-1].command else " " if parts else ""
        opening = f"{separator}{next(numbers)}. {text}" if stage.is_step else separator + text
        parts.append(Step(f"{opening} ", command) if command else Step(opening, END_OF_PARAGRAPH))
        parts += [Step(f". {result}", END_OF_PARAGRAPH)] if result else []
    return Advice(*parts[:-1], parts[-1]._replace(command=parts[-1].command or None))


@dataclass(frozen=True)
class Hang:
    """A hanging transaction, and what its advice depends on.

    Attributes:
        commits: Its pending offset commits.
        has_new_brokers: The brokers can describe transactions, and find one by its first offset (Kafka 3.0).
        is_redacted: The transactional id is a pseudonym.
        has_config: The commands get the `--command-config` with which the cluster was read.
        sasl_mechanism: How that reading logged in.
        is_one_of_many: Only the commands name it, so that several hangs can share the words.
    """

    outlook: Outlook
    commits: Sequence[CommittedOffset] = ()
    has_new_brokers: bool = True
    is_redacted: bool = False
    has_config: bool = False
    sasl_mechanism: str | None = None
    is_one_of_many: bool = False

    def list_instructions(self) -> list[Instruction]:
        basis = self._txn.basis
        instructions = self._leave_to_coordinator() if basis is None else self._resolve(basis)
        return sorted(instructions, key=lambda instruction: instruction.stage)

    @property
    def _txn(self) -> PartitionTxn:
        return self.outlook.txn

    @property
    def is_offsets(self) -> bool:
        return self._txn.topic == OFFSETS_TOPIC

    @property
    def _is_stuck(self) -> bool:
        """Of the transactions that a coordinator holds open, only one of the last epoch has an outcome."""
        return self._txn.judgement == "past_deadline"

    @property
    def _records(self) -> str:
        return "offsets" if self.is_offsets else "records"

    @property
    def _partition(self) -> str:
        return "the blocked partition" if self.is_one_of_many else self._txn.name

    @property
    def _owner(self) -> str:
        name = self._txn.transactional_id
        return "the transactional id" if self.is_one_of_many or name is None else name

    def _leave_to_coordinator(self) -> Iterator[Instruction]:
        judgement = self._txn.judgement
        if judgement in UNLISTED:
            yield Instruction(
                Stage.FACT,
                f"Do not abort: {self._owner} has a live transaction in {self._partition}, which an abort could tear. "
                f"{self._explain_next_marker()}",
            )
        elif judgement in ("prepare_stuck", "past_deadline"):
            problem = (
                "Do not abort by hand: the outcome is decided. Bring the partition's leader back, then restart the "
                "broker that leads the coordinator's partition: it resends the markers on loading."
                if judgement == "prepare_stuck"
                else "Look at the coordinator: its abort scan does not run or its appends fail. Restart the leader of "
                "its __transaction_state partition."
            )
            text = f"{problem} CoordinatorId in the output of this command is that broker:"
            yield Instruction(Stage.CHECK, text, self._describe())
        else:
            text = (
                f"Do not abort: it could tear a live transaction. To decide, {self.outlook.step}."
            )
            yield Instruction(Stage.FACT, text)

    def _resolve(self, basis: Basis) -> Iterator[Instruction]:
        if self._is_stuck:
            yield Instruction(
                Stage.CAUSE,
                "Restarting the coordinator does not help: brokers from 4.0.0 to 4.2.2 can neither end nor abort a "
                "transaction of epoch 32767 (KAFKA-20090), and may leave others open that are over their timeout. "
                "Upgrade all brokers to 4.3.0 or later, and the coordinator aborts it. The steps below are for "
                "consumers that cannot wait for that.",
            )
            yield Instruction(
                Stage.STOP, "Stop the application, and give it another transactional.id."
            )
        if basis.outcome is RecordOutcome.NOT_COMMITTED:
            yield from self._resolve_uncommitted()
        elif basis.outcome is RecordOutcome.COMMITTED:
            yield from self._resolve_committed()
        else:
            yield from self._resolve_unknown(basis)

    def _resolve_uncommitted(self) -> Iterator[Instruction]:
        yield Instruction(
            Stage.FACT,
            f"The {self._records} were not committed: the coordinator's history has no commit that they can belong to.",
        )
        yield Instruction(Stage.COST, self._explain_plain_abort())
        if self._txn.zombie:
            yield Instruction(
                Stage.STOP, "Stop the fenced instance that wrote them, if it is still running."
            )
        if self._txn.can_commit:
            yield Instruction(
                Stage.COST,
                f"The next commit of {self._owner} in {self._partition} would commit these {self._records} too. If "
                "you cannot abort before that, stop its application.",
            )
        yield from self._check_and_abort("Only then abort the transaction")

    def _resolve_committed(self) -> Iterator[Instruction]:
        yield Instruction(
            Stage.FACT, f"The {self._records} were committed, and only the COMMIT marker was lost."
        )
        yield Instruction(Stage.PREVENTION, SKIPPED_PARTITION)
        yield from self._save()
        if self._txn.can_commit:
            yield Instruction(Stage.COST, f"Do not abort. {self._explain_wrong_abort()}")
            yield self._finish_commit("Finish the commit.")
            return
        yield Instruction(
            Stage.COST,
            "No commit can end them any more, because the transactional id has expired or has a new producer id. Only "
            "an abort frees the consumers, so you have to repair its effect.",
        )
        yield from self._check_and_abort("Only then abort the transaction")
        yield Instruction(
            Stage.REPAIR,
            f"Before the group starts again, set its offsets to the saved ones{self._name_commits()}, with "
            "kafka-consumer-groups.sh --reset-offsets. Otherwise it processes committed input again."
            if self.is_offsets
            else "From the saved file, send the records of this application again. Consumers get them after the "
            "records that were written in between.",
        )

    def _resolve_unknown(self, basis: Basis) -> Iterator[Instruction]:
        records = self._records
        yield Instruction(
            Stage.FACT,
            f"It is not known what became of the {records}: they may have been committed, with only the marker lost.",
        )
        why = _WHY_UNKNOWN[basis].format(
            records=records, partition=self._partition, owner=self._owner
        )
        yield Instruction(Stage.CAUSE, why)
        yield from self._save()
        if not self._txn.can_commit:
            yield Instruction(
                Stage.COST,
                f"No commit can end them any more, so consumers wait until you abort. {self._explain_wrong_abort()}",
            )
            yield from self._check_and_abort("Only then abort the transaction")
            return
        wrong_commit = (
            "A commit applies all these offsets, so the group skips input if they were never committed."
            if self.is_offsets
            else "A commit shows all these records to consumers, including any that were never committed."
        )
        costs = f"{self._explain_wrong_abort()} {wrong_commit}"
        if basis.points_to_commit:
            yield Instruction(Stage.COST, f"Do not abort. {costs}")
            yield self._finish_commit(
                "Commit them, unless you learn that none of them was committed."
            )
            return
        yield Instruction(
            Stage.COST,
            f"You can commit them or abort them. {costs} The application's own logs may show which is right.",
        )
        yield self._finish_commit(
            "If you choose to commit, do this and skip the steps that follow."
        )
        yield from self._check_and_abort("Only then, if you choose to abort")

    def _explain_next_marker(self) -> str:
        return (
            f"The next marker of {self._owner} in {self._partition} also ends these {self._records}: a COMMIT "
            "commits them, and an ABORT drops them permanently."
        )

    def _explain_wrong_abort(self) -> str:
        if self.is_offsets:
            return "An abort drops the offsets. If they were committed, the group then processes input a second time."
        if self.outlook.are_records_deleted:
            return "The records are already deleted, so an abort hides none."
        return (
            "An abort hides the records from read_committed consumers permanently. Committed records are then lost, "
            "unless you send them again."
        )

    def _explain_plain_abort(self) -> str:
        if self.is_offsets:
            groups = ", ".join(sorted({commit.group_id for commit in self._named_commits}))
            return (
                "An abort drops them, and no record is lost: "
                f"{f'consumer group {groups}' if groups else 'the consumer group'} goes on from its last commit and "
                f"reads again what follows{self._name_restarts()}."
            )
        if self.outlook.are_records_deleted:
            return "The records are already deleted, so an abort hides none."
        record_count = self._txn.record_count or 0
        records = f"the {record_count:,} records" if record_count > 1 else "the records"
        return (
            f"An abort hides {records} from read_committed consumers permanently. If you need the data, the "
            "application must send it again."
        )

    @property
    def _named_commits(self) -> Sequence[CommittedOffset]:
        """A name that is not plain could pass for a command."""
        names = [name for commit in self.commits for name in (commit.group_id, commit.topic)]
        return self.commits if all(map(_PLAIN_NAME.fullmatch, names)) else ()

    def _name_restarts(self) -> str:
        places = {
            (commit.topic, commit.partition): _describe_restart(commit)
            for commit in self._named_commits
        }
        return _list_some([places[place] for place in sorted(places)])

    def _name_commits(self) -> str:
        in_order = sorted(self._named_commits, key=lambda commit: commit.record_offset)
        newest = {(commit.group_id, commit.name): commit.committed_offset for commit in in_order}
        return _list_some(
            [f"{name} of {group} to {offset}" for (group, name), offset in sorted(newest.items())]
        )

    def _save(self) -> Iterator[Instruction]:
        """The consumer would skip to the end of the log if retention has deleted the first offset."""
        if self.outlook.are_records_deleted:
            return
        txn = self._txn
        last_offset = max(self.outlook.last_offset or 0, txn.open_offset)
        command = make_command(
            CONSOLE_CONSUMER,
            format_option("--topic", txn.topic),
            f"--partition {txn.partition} --offset {txn.open_offset}",
            f"--max-messages {min(last_offset - txn.open_offset + 1, _MOST_MESSAGES)} --timeout-ms 10000",
            "--isolation-level read_uncommitted --consumer-property auto.offset.reset=earliest",
            _PRINT_COMMITS if self.is_offsets else _PRINT_RECORDS,
            format_option(">", f"saved-{txn.name}-{txn.open_offset}.txt"),
        )
        tools = ", with the tools of Kafka 3.9 or later" if self.is_offsets else ""
        yield Instruction(
            Stage.SAVE,
            f"First save the {self._records}{tools}:",
            command.command,
            "A TimeoutException at the end is normal, but check that the file has the hanging offset. The file can "
            "also hold records of other producers, committed or not, so do not send it again as it is.",
        )

    def _finish_commit(self, opening: str) -> Instruction:
        content = "offsets of the same group" if self.is_offsets else "a record for that partition"
        by_hand = (
            "the saved offsets with sendOffsetsToTransaction"
            if self.is_offsets
            else "one record for that partition, which consumers must be able to ignore"
        )
        return Instruction(
            Stage.COMMIT,
            f"{opening} {self._explain_next_marker()} So keep the application running until it has committed a "
            f"transaction with {content}. If it will not do that, make sure that it is stopped, start a producer with "
            f"the same transactional.id, and commit {by_hand}. If an ABORT comes first, you need the saved file.",
        )

    def _describe(self) -> str | None:
        name = format_value(self._txn.transactional_id)
        return make_command(_TOOL, "describe", format_option("--transactional-id", name)).command

    def _check_and_abort(self, opening: str) -> Iterator[Instruction]:
        """Brokers before 3.0 came without the tool, and those before 2.8 refuse the one of Kafka 4.

        A broker takes no coordinator epoch below that of the producer's last marker in the partition, which may not be
        in the copy.
        """
        txn = self._txn
        yield self._check()
        abort = self._make_abort(f"--start-offset {txn.first_offset}")
        yield Instruction(Stage.ABORT, f"{opening}{self._name_permission()}:", abort)
        if self.has_new_brokers or self._is_stuck:
            return
        epoch = txn.coordinator_epoch_before
        is_known = epoch is not None and epoch >= 0
        yield Instruction(
            Stage.OLD_ABORT,
            "Brokers older than 2.8 refuse that command. There, use this one with the tools of Kafka 3.9:",
            self._make_abort(
                f"--producer-id {txn.producer_id} --producer-epoch {txn.max_epoch} "
                f"--coordinator-epoch {epoch if is_known else 0}"
            ),
            ""
            if is_known
            else "If the broker refuses coordinator epoch 0, its log names the current one.",
        )

    def _make_abort(self, transaction: str) -> str | None:
        topic = format_option("--topic", self._txn.topic)
        partition = f"--partition {self._txn.partition}"
        return make_command(_TOOL, "abort", topic, partition, transaction).command

    def _name_permission(self) -> str:
        if self.sasl_mechanism == MSK_IAM:
            return (
                ". Before Kafka 3.8, IAM cannot grant that on Amazon MSK, so change --command-config to a SCRAM or "
                "mTLS login there"
            )
        if self.has_config or self.sasl_mechanism:
            return (
                ". That needs other permissions than reading, so use a --command-config whose login has ClusterAction "
                "on the cluster or, from Kafka 3.8 on, Alter on the cluster"
            )
        return ""

    def _check(self) -> Instruction:
        txn, name = self._txn, self._txn.transactional_id
        opening = "Before an abort, check that the transaction is not active:"
        if self._is_stuck:
            result = (
                'After an error ("could not be found" too), another state or another epoch, do not abort. Go on only '
                "if it is still Ongoing with ProducerEpoch 32767."
            )
            return Instruction(Stage.CHECK, "Then check its state:", self._describe(), result)
        producer = "the hanging producer's id" if self.is_one_of_many else txn.producer_id
        command = make_command(_TOOL, "list").command
        if not (name and txn.can_commit):
            opening = "Before an abort, check that no transactional id has the producer id:"
            result = (
                f"If a row has {producer} as its ProducerId, the transaction may be active: do not abort. An error, or "
                "an offline partition of __transaction_state, proves nothing."
            )
        elif self.is_redacted or sanitise(name) != name:
            # A pseudonym or an escaped name would look like an id that has expired.
            result = (
                f"Describe the TransactionalId of the row that has {producer} as its ProducerId, not the name in this "
                f"report. If the output lists {self._partition}, the transaction is active: do not abort. If it does "
                "not, or there is no such row, go on. An error proves nothing."
            )
        else:
            command = self._describe()
            result = (
                f"If the output lists {self._partition}, the transaction is active: do not abort. If it does not, or "
                'the id "could not be found", go on. Any other error proves nothing.'
            )
        if name and txn.can_commit and (self.has_config or self.sasl_mechanism):
            result += " The login needs Describe on the topic, or the output silently omits the partition."
        if not self.has_new_brokers:
            wait = (
                f"stop the producer of {self._owner} and wait for its transaction timeout"
                if name and txn.can_commit
                else "wait for transaction.max.timeout.ms"
            )
            result += (
                f" But brokers older than 3.0 do not support this check. There, {wait} instead, and go on if the last "
                "stable offset has not moved."
            )
        return Instruction(Stage.CHECK, opening, command, result)


def _describe_restart(commit: CommittedOffset) -> str:
    if commit.previous_committed_offset is None:
        return f"{commit.name} as auto.offset.reset says"
    return f"{commit.name} from {commit.previous_committed_offset} instead of {format_value(commit.committed_offset)}"


def _list_some(texts: Sequence[str]) -> str:
    more = f" and {len(texts) - _COMMITS_NAMED} more" if len(texts) > _COMMITS_NAMED else ""
    return f" ({', '.join(texts[:_COMMITS_NAMED])}{more})" if texts else ""
