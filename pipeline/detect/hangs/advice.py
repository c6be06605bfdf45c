"""Decides what to do about a hanging transaction, and so whether an abort is advised.

The audit and `blocked` both call `Hang.list_steps`. The first row that fits gives the advice.

| Row | Were the records committed?        | Can the owner commit? | Advice                                | Abort?    |
|-----|------------------------------------|-----------------------|---------------------------------------|-----------|
|   1 | Anything, but the input is a dump  |                       | Ask the running cluster               | no        |
|   2 | They have no outcome               |                       | Wait, find out, or mend the brokers   | no        |
|   3 | No                                 |                       | Check, abort                          | yes       |
|   4 | Yes                                | yes                   | Save, let a commit end them           | no        |
|   5 | Yes                                | no                    | Save, check, abort, send them again   | yes       |
|   6 | Not known                          | no                    | Save, check, abort                    | yes       |
|   7 | Not known, but signs say yes       | yes                   | Save, let a commit end them           | no        |
|   8 | Not known                          | yes                   | Save, then commit, or check and abort | a choice  |

Every abort comes after its cost, and after a check on the running cluster (`_check_and_abort`). In rows 5 and 6 it may
hide committed records. But no commit can end them any more, and Kafka's tool writes only ABORT markers.

This is the advice for a proven hang. If the hang turns out to be unproven, `pipeline/gold/certainty/advice.py` takes
out the abort and the choice of row 8. The abort stays only if the check settles the doubt: at the last producer epoch,
and for a lost commit whose producer id has no owner any more.

The two questions are the columns `outcome_basis` and `can_commit` of `silver.partition_txn`:

* `replay/markers/txn_judgement.py` decides which records get an outcome at all, and `visit_judgement.py` does that for
  a running cluster. `replay/markers/outcome.py` decides which outcome. A marker in another partition, or an earlier
  run, may replace an outcome, but never adds one (`_recall_outcome` in `detect/hanging_transaction.py`).
* The owner can commit if a transactional id still holds the producer id, and the records are not stuck at the last
  producer epoch.

The sentences are in `advice_texts.py`. How to end a transaction that does not hang is in `early_end.py` and
`left_behind.py`.

Tests: `tests/detect/test_hang_advice.py` has each row, and `tests/detect/test_abort_commands.py` the commands.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum, auto

from pipeline.bronze.cluster.login.sasl import MSK_IAM
from pipeline.detect.common.rows import CommittedOffset, PartitionTxnRow
from pipeline.detect.hangs import advice_texts as texts
from pipeline.detect.hangs.open_transactions import WHY_MARKERS_GET_LOST, Outlook
from pipeline.model.advice import (
    CONSOLE_CONSUMER,
    REMOVE_GROUP_ID,
    Role,
    Step,
    format_option,
    make_command,
)
from pipeline.model.assumptions import Assumption
from pipeline.model.installation import LAUNCHER
from pipeline.model.text import format_value, join_first, sanitise
from pipeline.replay.coordinator.transaction_state import MAX_EPOCH
from pipeline.replay.known_defects import advise_upgrade, get_defect
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.outcome import Basis, RecordOutcome
from pipeline.replay.markers.reasons import Reason
from pipeline.replay.markers.txn_judgement import UNLISTED
from schemas.codes import OFFSETS_TOPIC

_TOOL = "kafka-transactions.sh"
DO_NOT_ABORT = "Stop, and do not abort."
STOP_PRODUCER = "stop the producer"
_COMMITS_NAMED = 3
"""The advice names at most this many pending commits."""
_PLAIN_NAME = re.compile(r"[A-Za-z0-9._-]+")
_PRINT_RECORDS = (
    "--property print.offset=true --property print.key=true --property print.headers=true"
)
_PRINT_COMMITS = "--formatter org.apache.kafka.tools.consumer.OffsetsMessageFormatter"
_MOST_MESSAGES = 2**31 - 1
FIND_COORDINATOR_EPOCH = (
    "If the broker refuses coordinator epoch 0, use the current epoch from the broker's log."
)
OUTCOME_UNKNOWN = (
    "The outcome is not known. The {records} may have been committed, and only the marker "
    "may have been lost."
)
STOP_BEFORE_ABORT = (
    "If you choose to abort, and the application may commit in this partition before you are done, stop it first. Its "
    "next commit would also commit the hanging {records}. Start it again when the hang has ended."
)


class Stage(IntEnum):
    """The order of the advice. Facts are not steps."""

    FACT = auto()
    CAUSE = auto()
    COST = auto()
    SAVE = auto()
    STOP = auto()
    COMMIT = auto()
    STOP_FOR_ABORT = auto()
    CHECK = auto()
    ABORT = auto()
    OLD_ABORT = auto()
    REPAIR = auto()
    PREVENTION = auto()

    @property
    def role(self) -> Role:
        return Role.STEP if Stage.COST < self < Stage.PREVENTION else Role.NOTE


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
        launcher: The command that starts this program.
    """

    outlook: Outlook
    commits: Sequence[CommittedOffset] = ()
    has_new_brokers: bool = True
    is_redacted: bool = False
    has_config: bool = False
    sasl_mechanism: str | None = None
    is_one_of_many: bool = False
    launcher: str = LAUNCHER

    def list_steps(self) -> list[Step]:
        """Returns the notes and the steps, in the order of their stages."""
        basis = self._txn.basis
        if self.outlook.is_from_text:  # Row 1
            steps = self._ask_cluster(basis)
        elif basis is None:  # Row 2
            steps = self._leave_to_coordinator()
        else:
            steps = self._resolve(basis)
        return [
            step._replace(role=Stage(step.stage).role)
            for step in sorted(steps, key=lambda step: step.stage)
        ]

    @property
    def _txn(self) -> PartitionTxnRow:
        return self.outlook.txn

    @property
    def is_offsets(self) -> bool:
        return self._txn.topic == OFFSETS_TOPIC

    @property
    def is_stuck(self) -> bool:
        """Whether it began at the last producer epoch, at which brokers with KAFKA-20090 cannot end it."""
        return self._txn.reason_code == Reason.LAST_EPOCH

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

    def _fill(self, template: str, **values: str) -> str:
        """Takes a sentence of `advice_texts.py`, and returns it with the names of this hang."""
        return template.format(
            data=self._records, partition=self._partition, owner=self._owner, **values
        )

    def _ask_cluster(self, basis: Basis | None) -> Iterator[Step]:
        """Yields the advice for a dump text. The marker may follow just after its end, so there is no abort."""
        yield Step(texts.DUMP_IS_NO_REASON, stage=Stage.FACT)
        if basis and basis.points_to_commit:
            yield Step(
                f"The {self._records} may have been committed. {self._explain_wrong_abort()}",
                stage=Stage.COST,
            )
        yield Step(
            "Ask the running cluster whether the transaction hangs, and follow the steps of that answer:",
            make_command(f"{self.launcher} blocked").command,
            (
                "If you cannot reach the cluster, or it is older than Kafka 3.0, audit the brokers' log directories.",
            ),
            stage=Stage.CHECK,
        )

    def _leave_to_coordinator(self) -> Iterator[Step]:
        """Yields the advice for records without an outcome. A coordinator may still end them, so there is no abort."""
        judgement = self._txn.judgement
        if judgement in UNLISTED:
            yield Step(
                self._fill(texts.PART_OF_ACTIVE, next_marker=self._explain_next_marker()),
                stage=Stage.FACT,
            )
        elif judgement in (TxnJudgement.PREPARE_STUCK, TxnJudgement.PAST_DEADLINE):
            yield from self._restart_coordinator(is_decided=judgement == TxnJudgement.PREPARE_STUCK)
        else:
            yield Step(texts.MAY_BE_ACTIVE, stage=Stage.FACT)
            yield Step(f"To find out whether it hangs, {self.outlook.step}.", stage=Stage.CHECK)

    def _restart_coordinator(self, *, is_decided: bool) -> Iterator[Step]:
        """Yields the steps that make a coordinator end a transaction, which is stuck in Prepare* if `is_decided`."""
        if is_decided:
            yield Step(texts.ALREADY_DECIDED, stage=Stage.FACT)
            yield Step(self._fill(texts.BRING_LEADER_BACK), stage=Stage.CHECK)
            yield Step.for_release(
                lambda version: (
                    "If the brokers run different releases, look in the log of that leader for an unsupported version "
                    "of WriteTxnMarkers. If it is there, finish the upgrade and skip the later steps, because a "
                    f"restart does not help. That is {get_defect(20322).cite(at_least=version)}."
                ),
                stage=Stage.CHECK,
            )
        else:
            yield Step(texts.TIMEOUT_MISSED, stage=Stage.FACT)
            if self._txn.max_epoch == MAX_EPOCH - 1:
                yield Step.for_release(
                    lambda version: (
                        "If the brokers run 4.0.0, upgrade them and skip the later steps, because a restart does not "
                        f"help. They cannot abort a transaction of producer epoch {MAX_EPOCH - 1} at its timeout. That "
                        f"is {get_defect(19367).cite(at_least=version)}."
                    ),
                    stage=Stage.CHECK,
                )
        yield Step(
            "Find the transaction's coordinator. It is the broker in the column CoordinatorId:",
            self._describe(),
            stage=Stage.CHECK,
        )
        effect = texts.RESENDS_MARKERS if is_decided else texts.CHECKS_TIMEOUTS
        yield Step(
            "Look for errors in the log of that broker, and then restart the broker. A coordinator that loads its "
            f"state {effect}.",
            stage=Stage.REPAIR,
        )

    def _resolve(self, basis: Basis) -> Iterator[Step]:
        """Takes the outcome of the records, and yields the steps that end them."""
        if self.is_stuck:
            yield Step.for_release(
                lambda version: (
                    "Restarting the coordinator does not help. The transaction has producer epoch 32767, and brokers "
                    "with the defect KAFKA-20090 can neither commit nor abort such a transaction. They may also "
                    "leave other transactions open beyond their timeout. Once all brokers have the fix, the "
                    f"coordinator aborts it. {advise_upgrade(get_defect(20090), at_least=version)} Follow the steps "
                    "below only if you decide against the upgrade, or if the consumers cannot wait for it."
                ),
                stage=Stage.CAUSE,
            )
            yield Step(texts.CHANGE_ID, stage=Stage.STOP)
        if basis.outcome is RecordOutcome.NOT_COMMITTED:  # Row 3
            yield from self._resolve_uncommitted()
        elif basis.outcome is RecordOutcome.COMMITTED:
            yield from self._resolve_committed(basis)
        else:
            yield from self._resolve_unknown(basis)

    def _resolve_uncommitted(self) -> Iterator[Step]:
        """Yields the steps for records that were never committed. An abort breaks no promise to their producer."""
        yield Step(self._fill(texts.NOT_COMMITTED), stage=Stage.FACT)
        yield Step(self._explain_plain_abort(), stage=Stage.COST)
        if self._txn.zombie:
            yield Step(self._fill(texts.STOP_ZOMBIE), stage=Stage.STOP)
        if self._txn.can_commit:
            yield Step(self._fill(texts.NEXT_COMMIT_INCLUDES_THEM), stage=Stage.COST)
        yield from self._check_and_abort(texts.ABORT_IF_ALLOWED)

    def _resolve_committed(self, basis: Basis) -> Iterator[Step]:
        """Yields the steps for committed records: a commit if one is still possible, and otherwise an abort."""
        fact = texts.PROBABLY_COMMITTED if basis.is_assumed else texts.COMMITTED
        yield Step(self._fill(fact), stage=Stage.FACT)
        yield WHY_MARKERS_GET_LOST._replace(stage=Stage.PREVENTION)
        yield from self._save()
        if self._txn.can_commit:  # Row 4
            yield Step(f"Do not abort. {self._explain_wrong_abort()}", stage=Stage.COST)
            yield self._finish_commit(f"{texts.FINISH_COMMIT} {texts.LATER_AUDIT}")
            return
        # Row 5
        yield Step(self._fill(texts.ABORT_AND_RESTORE), stage=Stage.COST)
        yield from self._check_and_abort(texts.ABORT_IF_ALLOWED)
        yield Step(self._explain_restoring(), stage=Stage.REPAIR)

    def _explain_restoring(self) -> str:
        if self.is_offsets:
            return (
                f"Before the group starts again, set its offsets to the saved ones{self._name_commits()}, with "
                "kafka-consumer-groups.sh --reset-offsets (for a streams group, kafka-streams-groups.sh). Otherwise it "
                "processes committed input again."
            )
        if self.outlook.are_records_deleted:
            return texts.RESEND_DELETED_RECORDS
        return texts.RESEND_SAVED_RECORDS

    def _resolve_unknown(self, basis: Basis) -> Iterator[Step]:
        """Yields the steps for records that may have been committed."""
        records = self._records
        unknown = OUTCOME_UNKNOWN.format(records=records)
        yield Step(f"{unknown} The application's logs may help.", stage=Stage.FACT)
        yield Step(self._fill(texts.WHY_UNKNOWN[basis]), stage=Stage.CAUSE)
        yield from self._save()
        if not self._txn.can_commit:  # Row 6
            yield Step(
                self._fill(texts.ONLY_ABORT_IS_LEFT, cost=self._explain_wrong_abort()),
                stage=Stage.COST,
            )
            yield from self._check_and_abort(texts.ABORT_IF_ALLOWED)
            return
        wrong_commit = (
            texts.COMMIT_MAY_SKIP_INPUT if self.is_offsets else texts.COMMIT_MAY_SHOW_TOO_MUCH
        )
        costs = f"{self._explain_wrong_abort()} {wrong_commit} {texts.LATER_AUDIT}"
        if basis.points_to_commit:  # Row 7
            yield Step(f"Do not abort. {costs}", stage=Stage.COST)
            yield self._finish_commit(self._fill(texts.COMMIT_UNLESS_REFUTED))
            return
        # Row 8
        yield Step(self._fill(texts.COMMIT_OR_ABORT, costs=costs), stage=Stage.COST)
        yield self._finish_commit(texts.COMMIT_IF_CHOSEN)._replace(
            is_irreversible=True, saves_records=False
        )
        yield Step(STOP_BEFORE_ABORT.format(records=records), stage=Stage.STOP_FOR_ABORT)
        yield from self._check_and_abort(texts.ABORT_IF_CHOSEN)

    def _explain_next_marker(self) -> str:
        return (
            f"The next marker of {self._owner} in {self._partition} also ends these {self._records}. A COMMIT "
            "marker commits them, and an ABORT marker discards them permanently."
        )

    def _explain_wrong_abort(self) -> str:
        """Returns what an abort costs if the records were committed."""
        if self.is_offsets:
            return texts.ABORT_MAY_REPEAT_INPUT
        if self.outlook.are_records_deleted:
            return texts.ALREADY_DELETED
        return texts.ABORT_MAY_LOSE_RECORDS

    def _explain_plain_abort(self) -> str:
        """Returns what an abort costs if the records were not committed."""
        if self.is_offsets:
            groups = ", ".join(sorted({commit.group_id for commit in self._named_commits}))
            group = f"Consumer group {groups}" if groups else "The consumer group"
            return texts.ABORT_DISCARDS_OFFSETS.format(group=group, restarts=self._name_restarts())
        if self.outlook.are_records_deleted:
            return texts.ALREADY_DELETED
        record_count = self._txn.record_count or 0
        records = f"the {record_count:,} records" if record_count > 1 else "the records"
        return texts.ABORT_HIDES_RECORDS.format(records=records)

    @property
    def _named_commits(self) -> Sequence[CommittedOffset]:
        """The pending commits, or none if a name is not plain. Such a name could pass for a command."""
        names = [name for commit in self.commits for name in (commit.group_id, commit.topic)]
        return self.commits if all(map(_PLAIN_NAME.fullmatch, names)) else ()

    def _name_restarts(self) -> str:
        """Returns, in brackets, where the group goes on reading after an abort."""
        places = {
            (commit.topic, commit.partition): _describe_restart(commit)
            for commit in self._named_commits
        }
        return _list_some([places[place] for place in sorted(places)])

    def _name_commits(self) -> str:
        """Returns, in brackets, the newest pending offset of each group and partition."""
        in_order = sorted(self._named_commits, key=lambda commit: commit.record_offset)
        newest = {(commit.group_id, commit.name): commit.committed_offset for commit in in_order}
        return _list_some(
            [f"{name} of {group} to {offset}" for (group, name), offset in sorted(newest.items())]
        )

    def _save(self) -> Iterator[Step]:
        """Yields the step that saves the records to a file, unless they are deleted.

        Without `auto.offset.reset=earliest`, the consumer would skip to the end if the first offset is deleted.
        """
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
        expected = texts.EXPECT_GROUP_OFFSETS if self.is_offsets else texts.EXPECT_FIRST_OFFSET
        tools = ", with the tools of Kafka 3.9 or later" if self.is_offsets else ""
        yield Step(
            f"Save the {self._records} to a file{tools}:",
            command.command,
            (
                *([REMOVE_GROUP_ID] if self.has_config else []),
                "A TimeoutException at the end is normal. Newer tools begin the file with deprecation warnings, even "
                f"if they fail. Check that it includes {expected}.",
                "The file can also hold records of other producers, committed or not. So do not send it again as "
                "it is.",
            ),
            stage=Stage.SAVE,
            saves_records=True,
        )

    def _finish_commit(self, opening: str) -> Step:
        """Takes the first sentence, and returns the step that ends the records with their owner's next commit.

        After a lost commit, it only completes what the producer was promised, and any ABORT would lose the records. So
        in rows 4 and 7 it does not count as irreversible, and stays even if the hang is not proven.
        """
        content = texts.WITH_OFFSETS if self.is_offsets else texts.WITH_RECORD
        by_hand = (
            "the saved offsets with sendOffsetsToTransaction"
            if self.is_offsets
            else "one record for that partition, which consumers must be able to ignore"
        )
        return Step(
            f"{opening} {self._explain_next_marker()}",
            cases=(
                f"If the application will commit a transaction with {content}, keep it running until it has done so.",
                "If it will not, make sure that it is stopped. Then start a producer with the same "
                f"transactional.id, and commit {by_hand}.",
                *([] if self.outlook.are_records_deleted else [texts.KEEP_SAVED_FILE]),
            ),
            stage=Stage.COMMIT,
            saves_records=True,
        )

    def _describe(self) -> str | None:
        """Returns the command that asks the coordinator about the transactional id."""
        name = format_value(self._txn.transactional_id)
        return make_command(_TOOL, "describe", format_option("--transactional-id", name)).command

    def _check_and_abort(self, opening: str) -> Iterator[Step]:
        """Takes the sentence before the abort, and yields the check and then the abort. Every abort comes from here.

        Brokers before 3.0 came without the tool, and those before 2.8 refuse the one of Kafka 4. So a second form of
        the command may follow. It needs a coordinator epoch, and a broker takes none below that of the producer's last
        marker in the partition, which may not be in the copy.
        """
        txn = self._txn
        yield self._check()
        abort = self._make_abort(f"--start-offset {txn.first_offset}")
        yield Step(
            f"{opening}{self._name_permission()}:", abort, stage=Stage.ABORT, is_irreversible=True
        )
        if self.has_new_brokers or self.is_stuck:
            return
        epoch = txn.coordinator_epoch_before
        is_known = epoch is not None and epoch >= 0
        yield Step(
            "Brokers older than 2.8 refuse that command. Only if your brokers are that old, run this one instead, "
            "with the tools of Kafka 3.9:",
            self._make_abort(
                f"--producer-id {txn.producer_id} --producer-epoch {txn.max_epoch} "
                f"--coordinator-epoch {epoch if is_known else 0}"
            ),
            () if is_known else (FIND_COORDINATOR_EPOCH,),
            stage=Stage.OLD_ABORT,
            is_irreversible=True,
        )

    def _make_abort(self, transaction: str) -> str | None:
        topic = format_option("--topic", self._txn.topic)
        partition = f"--partition {self._txn.partition}"
        return make_command(_TOOL, "abort", topic, partition, transaction).command

    def _name_permission(self) -> str:
        """Returns which permission an abort needs, or nothing if the cluster was read without a login."""
        if self.sasl_mechanism == MSK_IAM:
            return (
                ". Before Kafka 3.8, IAM cannot grant the permission for this on Amazon MSK. With such brokers, "
                "change --command-config to a SCRAM or mTLS login"
            )
        if self.has_config or self.sasl_mechanism:
            return (
                ". This needs more than read permissions. Use a --command-config whose login has ClusterAction "
                "on the cluster or, from Kafka 3.8 on, Alter on the cluster"
            )
        return ""

    def _check(self) -> Step:
        """Returns the step that asks the running cluster whether an abort is still safe, with what each answer means.

        The tool's command `list` is no check: it omits the ids that a user may not describe, without an error.
        """
        txn = self._txn
        name = self._txn.transactional_id
        if self.is_stuck:
            return Step(
                "Check the state of the transaction:",
                self._describe(),
                (
                    texts.GO_IF_STILL_STUCK,
                    texts.STOP_IF_NOT_STUCK.format(stop=DO_NOT_ABORT),
                ),
                stage=Stage.CHECK,
                settles=(Assumption.TRANSACTION_HANGS,),
            )
        opening = "Check whether the transaction is still active:"
        producer = "the hanging producer's id" if self.is_one_of_many else txn.producer_id
        command = self._describe()
        if not name or self.is_redacted or sanitise(name) != name:
            # To `describe`, a pseudonym or a garbled name would look like an id that has expired.
            topics = format_option("--topics", txn.topic)
            command = make_command(f"{self.launcher} blocked", topics).command
            place = "the transaction" if self.is_one_of_many else f"{txn.name}@{txn.first_offset}"
            cases = [
                texts.GO_IF_BLOCKED.format(place=place),
                texts.REPEAT_IF_UNCHECKED,
                texts.STOP_IF_NOT_BLOCKED.format(stop=DO_NOT_ABORT),
            ]
        elif not txn.can_commit:
            opening = "Check whether the transactional id still uses the producer id:"
            cases = [
                texts.STOP_IF_SAME_PRODUCER.format(producer=producer, stop=DO_NOT_ABORT),
                texts.GO_IF_OTHER_PRODUCER,
                texts.REPEAT_AFTER_ERROR,
            ]
        else:
            cases = [
                texts.ACL_MAY_HIDE_PARTITION,
                self._fill(texts.STOP_IF_LISTED, stop=DO_NOT_ABORT),
                texts.GO_IF_NOT_LISTED,
                texts.REPEAT_AFTER_ERROR,
            ]
        if not self.has_new_brokers:
            wait = (
                f"{STOP_PRODUCER} of {self._owner} and wait for its transaction timeout"
                if name and txn.can_commit
                else "wait for transaction.max.timeout.ms"
            )
            cases.append(
                f"Brokers older than 3.0 do not support this check. With such brokers, {wait} instead. Go to the "
                "next step only if the last stable offset has not moved."
            )
        # No coordinator ends the records of a producer id without an owner. While it has one, the check only guards
        # against a transaction that has begun since.
        settles = () if txn.can_commit else (Assumption.TRANSACTION_HANGS,)
        return Step(opening, command, tuple(cases), stage=Stage.CHECK, settles=settles)


def _describe_restart(commit: CommittedOffset) -> str:
    if commit.previous_committed_offset is None:
        return f"{commit.name} as auto.offset.reset says"
    return f"{commit.name} from {commit.previous_committed_offset} instead of {format_value(commit.committed_offset)}"


def _list_some(items: Sequence[str]) -> str:
    return f" ({join_first(items, _COMMITS_NAMED)})" if items else ""
