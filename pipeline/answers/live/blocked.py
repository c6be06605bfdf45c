"""The answer of `blocked`: the audit's findings and verdict, made of one visit to a running cluster."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import KW_ONLY, asdict, dataclass, field, replace
from functools import cached_property

from rich.console import Console

from pipeline.answers.live.hang_text import (
    HangRow,
    print_early_end,
    print_hang_table,
    print_remedies,
)
from pipeline.bronze.cluster.visit.pending_commits import PendingCommits
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.coverage.fetches.visits import list_unanswered
from pipeline.detect import committed_offset, hanging_transaction, lso_pinned
from pipeline.detect.common.rows import CommittedOffset, PartitionTxnRow
from pipeline.detect.hangs.advice import Hang
from pipeline.detect.hangs.early_end import EarlyEnd, find_early_end, get_ongoing_timing
from pipeline.detect.hangs.open_transactions import (
    HANGING,
    Outlook,
    advise_on_listed,
    is_at_risk,
    rate_open_transaction,
)
from pipeline.detect.hangs.visited import build_outlook
from pipeline.gold import finding_lists, findings
from pipeline.model.advice import ACL_WARNING, ANY_CLUSTER, USE_TOPIC_SCOPE, Advice, Step
from pipeline.model.finding import INFO, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.installation import LAUNCHER
from pipeline.model.manual import cite_page
from pipeline.model.text import format_count, format_span
from pipeline.model.verdict import Verdict
from pipeline.model.version import VERSION
from pipeline.replay.log_coverage import Tolerances
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.outcome import Basis, RecordOutcome, Records
from pipeline.replay.markers.visit_judgement import find_deadline
from pipeline.report.advice import lay_out_advice
from pipeline.report.scope_text import (
    NOT_ON_REDPANDA,
    ONLY_IN_CLUSTER,
    RECORDS_NOT_CHECKED,
    name_scope,
)
from pipeline.report.screen import COLOURS, print_labelled, print_line, print_step, print_whole
from pipeline.report.words import COMMAND, join_some, shorten
from pipeline.settings.config import Config
from pipeline.wire.sidecars.visit_file import OpenTransaction, Visit
from schemas.codes import LONG_SCAN_MS, OFFSETS_TOPIC

MAX_SHOWN = 20
LEGAL = "Do not abort it, because its producer can still commit it. {deadline}"
HIDDEN_OWNER = (
    "Do not abort it. This user sees no transactional id for it, as is usual for another team's transaction. If it "
    "stays at this offset for longer than any timeout allows, ask an administrator to run blocked."
)
UNDECIDED = "Do not abort it. It is not known whether it hangs, because {reason}."
PROBABLY_HANGS = "It probably hangs, because {reason}."
AGE_UNKNOWN = ", age unknown"
STILL_OPEN = "Consumers wait for it while it is open."
_WHILE_IT_RUNS = (
    "Do not abort it by hand. If its producer is running, it can still commit. {deadline}"
)
NONE_KNOWN_TO_HANG = "no transaction is known to hang"
AUDIT_FOR_OUTCOME = "Run a full audit. It may prove whether the records were committed:"
AUDIT_FOR_HANG = "Run a full audit. It may tell whether a transaction hangs:"
_REFUTED_BY = "a later check in which the transaction has ended, or in which its coordinator lists the partition"
_CHECK_RECORDS = f"To check the records, audit with a declaration ({cite_page('guides/declared-applications.md')}):"
_REST = "--format json"
_NOTHING_HANGS = (
    "If a consumer is stuck nevertheless, this command lists the other possible causes:"
)


@dataclass(frozen=True)
class Blocked:
    """Who blocks consumers.

    Attributes:
        config: The settings. Their `now_ms` can only prevent a pass.
        records: What the logs say about each hang whose coordinator's log was read.
        unread: For each topic that could not be read for that, the cause.
        address: The bootstrap server and the command config for Kafka's tools, unless they are secret.
        own_options: The options with which `launcher` reaches the cluster.
    """

    visit: Visit
    pending: Mapping[OpenTransaction, PendingCommits]
    config: Config
    _: KW_ONLY
    records: Mapping[OpenTransaction, Records] = field(default_factory=dict)
    unread: Mapping[str, str] = field(default_factory=dict)
    address: tuple[str, str | None] | None = None
    launcher: str = LAUNCHER
    own_options: str = ANY_CLUSTER

    @property
    def verdict(self) -> Verdict:
        if self._select(*HANGING) or self.visit.unstable_offsets:
            return Verdict.FAILED
        return Verdict.UNKNOWN if self._list_doubts() else Verdict.PASSED

    def format_json(self) -> str:
        answer = {
            "verdict": self.verdict,
            "exit_code": self.verdict.exit_code,
            "findings": [finding.to_row() for finding in self._list_findings()],
            "could_not_judge": list(map(str, self._list_doubts())),
            "open_transactions": [
                asdict(txn)
                | {"judgement": outlook.txn.judgement, "deadline_ms": find_deadline(txn)}
                for txn, outlook in self._outlooks.items()
            ],
            "notes": [*self.visit.list_notes(), *self._list_unread()],
            "audit_scope": self.config.scope,
            "cluster_id": self.visit.cluster_id,
            "coverage": {
                "brokers": self.visit.brokers,
                "topics": len(self.visit.examined),
                "partitions": self._count_partitions(),
            },
            "version": VERSION,
        }
        if self.config.is_topic_scope:
            answer["scope_topics"] = sorted(self.visit.examined)
        return json.dumps(answer, indent=1)

    def print_screen(self, target: Console) -> None:
        hanging = self._select(*HANGING)
        verdict = self.verdict
        print_line(
            target, f"{verdict.upper()}: {self._describe_verdict()}", f"bold {COLOURS[verdict]}"
        )
        legal = sorted(
            self._select(TxnJudgement.OPEN), key=lambda txn: txn.owner.start_ms if txn.owner else 0
        )
        print_hang_table(target, [self._build_row(txn) for txn in hanging[:MAX_SHOWN]])
        if len(hanging) > MAX_SHOWN:
            print_labelled(
                target, [("Blocked", f"and {len(hanging) - MAX_SHOWN:,} more in {_REST}")]
            )
        unstable = self._list_unstable()
        lists = {
            "Blocked": [f"{finding.title}. {finding.explanation}" for finding in unstable],
            "Unchecked": list(map(str, self._list_doubts())),
            "Open": list(map(self._describe_open, legal)),
        }
        lines = [
            (label, text)
            for label, texts in lists.items()
            for text in shorten(texts, MAX_SHOWN, _REST)
        ]
        print_labelled(target, _separate_shared_advice(lines))
        if proof := self._proof:
            print_line(target, proof.text, prefix=f"{COMMAND:9} ")
            print_whole(target, f"{'':9} {proof.command}")
        at_risk = [txn for txn, outlook in self._outlooks.items() if is_at_risk(outlook.txn)]
        advised = [*hanging, *at_risk][:MAX_SHOWN]
        print_remedies(target, list(map(self._make_hang, advised)), self.address)
        if unstable:
            print_line(target, "For each group that cannot read its offset:", "bold")
            for step in lay_out_advice(unstable[0]):
                print_step(target, step, "  ")
        self._print_early_ends(target)
        if verdict is Verdict.PASSED and not legal:
            print_line(target, _NOTHING_HANGS, prefix=f"{COMMAND:9} ")
            print_whole(target, f"{'':9} {self.launcher} explain consumer stuck")
        if verdict is Verdict.PASSED and not self._early_ends:
            scope = " --scope topics" if self.config.is_topic_scope else ""
            print_line(target, _CHECK_RECORDS, prefix=f"{COMMAND:9} ")
            print_whole(target, f"{'':9} {self.launcher} {self.own_options}{scope} --conf FILE")
        print_labelled(target, [("Note", note) for note in self._list_notes()])
        extent = (
            f"{format_count(self._count_partitions(), 'partition')} of "
            f"{format_count(len(self.visit.examined), 'topic')} on "
            f"{format_count(len(self.visit.brokers), 'broker')}"
        )
        print_labelled(target, [("Checked", extent)])
        if self.config.is_topic_scope:
            topics = ", ".join(shorten(sorted(self.visit.examined), MAX_SHOWN, _REST))
            limit = NOT_ON_REDPANDA if self.visit.is_redpanda else ONLY_IN_CLUSTER
            print_labelled(target, [("Topics", topics or "none"), limit])

    def _describe_verdict(self) -> str:
        has_hidden_owners = any(txn.hidden_since_ms for txn in self.visit.open_transactions)
        text = {
            Verdict.FAILED: self._count_faults(),
            Verdict.UNKNOWN: "could not tell whether a transaction hangs",
            Verdict.PASSED: NONE_KNOWN_TO_HANG if has_hidden_owners else "no transaction hangs",
        }[self.verdict]
        if self.config.is_topic_scope:
            text += f" in {name_scope(self.visit.examined)}"
        return f"{text}, but {RECORDS_NOT_CHECKED}" if self.verdict is Verdict.PASSED else text

    def _describe_open(self, txn: OpenTransaction) -> str:
        state = f"{STILL_OPEN} " if txn.owner else ""
        return f"{self._introduce(txn)}. {state}{self._explain_wait(txn)}"

    def _explain_wait(self, txn: OpenTransaction) -> str:
        outlook = self._outlooks[txn]
        if (end := self._early_ends.get(txn.producer_id)) is None:
            return _advise_waiting(outlook)
        silence = end.describe_silence(txn.last_timestamp_ms, self.config.now_ms or 0)
        return f"{silence} {_WHILE_IT_RUNS.format(deadline=outlook.deadline)}".lstrip()

    @cached_property
    def _early_ends(self) -> dict[int, EarlyEnd]:
        """The ordinary transactions for which consumers have waited long, by producer id."""
        ends = {}
        for producer_id, seen in group_rows(self._outlooks, lambda txn: txn.producer_id).items():
            txns = [self._outlooks[txn].txn for txn in seen]
            timing = get_ongoing_timing(seen[0])
            end = find_early_end(txns, timing, is_redacted=self.config.redact)
            if end and end.is_old(self.config.now_ms):
                ends[producer_id] = end
        return ends

    def _print_early_ends(self, target: Console) -> None:
        ends = sorted(self._early_ends.values(), key=lambda end: end.start_ms)
        if ends:
            print_early_end(target, ends[0], self.address)
        if others := [f"{end.transactional_id} (start time {end.start_ms})" for end in ends[1:]]:
            names = ", ".join(shorten(others, MAX_SHOWN, _REST))
            print_labelled(target, [("Note", f"The same steps apply to {names}.")])

    def _count_faults(self) -> str:
        counts = []
        if hanging := self._select(*HANGING):
            counts.append(format_count(len(hanging), "transaction hangs", "transactions hang"))
        if unstable := self.visit.unstable_offsets:
            counts.append(f"{format_count(len(unstable), 'committed offset')} cannot be read")
        return ", and ".join(counts)

    def _list_unstable(self) -> list[Finding]:
        return [
            findings.complete_finding(
                committed_offset.CODE,
                replace(committed_offset.describe_unstable(offset), status="new"),
                offset.broker,
            )
            for offset in self.visit.unstable_offsets
        ]

    @cached_property
    def _proof(self) -> Step | None:
        """The command that can decide what this one left open."""
        if self.visit.is_redpanda:
            return None
        unknown = [
            txn
            for txn, outlook in self._outlooks.items()
            if outlook.txn.outcome is RecordOutcome.UNKNOWN
        ]
        audit = f"{self.launcher} {self.own_options} --output audit-output"
        if self.config.is_topic_scope and (unknown or self._select(TxnJudgement.UNACCOUNTED)):
            return Step(
                "Only the coordinators' logs can show more. Ask an administrator to run this with their login:",
                f"{audit} --scope cluster",
            )
        needs_markers = any(txn in self.records and txn.topic != OFFSETS_TOPIC for txn in unknown)
        if needs_markers and not self.config.cluster.read_markers:
            return Step(
                "The markers in the blocked partition can often prove whether the records were committed. Before "
                "you act on a transaction whose records are marked 'not known', run:",
                f"{self.launcher} blocked {self.own_options} --read-markers",
            )
        # Where a lost commit is proven, only the batches are in doubt, and more history does not help.
        if any(self._outlooks[txn].txn.basis is not Basis.PARTLY_LOST_COMMIT for txn in unknown):
            return Step(AUDIT_FOR_OUTCOME, audit)
        if self._select(TxnJudgement.UNACCOUNTED):
            return Step(AUDIT_FOR_HANG, audit)
        return None

    def _list_notes(self) -> list[str]:
        notes = () if self.visit.may_miss_denied_topics else self.visit.notes
        return [*notes, *(self.visit.group_notes or ()), *self._list_unread()]

    def _list_unread(self) -> list[str]:
        return [f"{topic} could not be read: {cause}" for topic, cause in self.unread.items()]

    def _build_row(self, txn: OpenTransaction) -> HangRow:
        return HangRow(txn, self._outlooks[txn].txn.outcome, self._list_groups(txn))

    def _make_hang(self, txn: OpenTransaction) -> Hang:
        outlook = self._outlooks[txn]
        return Hang(
            outlook,
            is_redacted=self.config.redact or ANY_CLUSTER in (outlook.txn.transactional_id or ""),
            has_config=bool(self.config.cluster.command_config),
            sasl_mechanism=self.visit.sasl_mechanism,
            launcher=self.launcher,
        )

    def _list_groups(self, txn: OpenTransaction) -> list[str]:
        return sorted({commit.group_id for commit in self._list_commits(txn)})

    def _count_partitions(self) -> int:
        return sum(map(len, self.visit.examined.values()))

    def _select(self, *judgements: str) -> list[OpenTransaction]:
        return [
            txn for txn, outlook in self._outlooks.items() if outlook.txn.judgement in judgements
        ]

    def _introduce(self, txn: OpenTransaction) -> str:
        text = f"{txn.topic}-{txn.partition}@{txn.first_offset}: producer {txn.producer_id}"
        if txn.owner is not None:
            text += f", transactional id {txn.owner.transactional_id}"
        if groups := self._list_groups(txn):
            text += f", offsets of group {join_some(groups)}"
        if txn.hidden_since_ms is not None and self.config.now_ms is not None:
            age_ms = self.config.now_ms - txn.hidden_since_ms
            text += f", open for at least {format_span(age_ms)}" if age_ms > 0 else AGE_UNKNOWN
        elif (end := self._early_ends.get(txn.producer_id)) and self.config.now_ms is not None:
            text += f", open for {format_span(self.config.now_ms - end.start_ms)}"
        return text

    def _list_doubts(self) -> list[Doubt]:
        by_reason = group_rows(
            self._select(TxnJudgement.UNACCOUNTED),
            lambda txn: _explain_undecided(self._outlooks[txn].txn),
        )
        undecided = (
            Doubt(
                DoubtKind.MAY_HANG,
                f"{join_some(list(map(self._introduce, txns)), '; ')}. {reason}",
                frozenset((txn.topic, txn.partition) for txn in txns),
            )
            for reason, txns in by_reason.items()
        )
        # An audit looks for hidden topics in the coordinators' logs, so only here is that note a doubt.
        notes = self.visit.notes if self.visit.may_miss_denied_topics else ()
        hidden = (Doubt(DoubtKind.NO_ANSWER, note) for note in notes)
        return [*undecided, *list_unanswered(self.visit), *hidden]

    @cached_property
    def _outlooks(self) -> dict[OpenTransaction, Outlook]:
        tolerances = Tolerances(
            transaction_max_timeout_ms=max(
                self.config.transaction_max_timeout_ms, self.visit.longest_timeout_ms
            ),
            clock_skew_ms=self.config.clock_skew_ms,
            abort_scan_ms=self.config.abort_scan_ms or LONG_SCAN_MS,
            copy_started_ms=self.config.now_ms,
        )
        return {
            txn: build_outlook(
                txn, self.visit, self.config, tolerances, records=self.records.get(txn)
            )
            for txn in self.visit.open_transactions
        }

    def _list_commits(self, txn: OpenTransaction) -> list[CommittedOffset]:
        commits = self.pending[txn].commits if txn in self.pending else {}
        return [
            CommittedOffset(
                copy=0,
                offsets_partition=txn.partition,
                record_offset=record_offset,
                group_id=commit.group_id,
                topic=commit.topic,
                partition=commit.partition,
                committed_offset=commit.offset,
                commit_timestamp_ms=commit.commit_timestamp_ms,
                producer_id=txn.producer_id,
                producer_epoch=txn.producer_epoch,
                is_transactional=True,
                outcome="pending",
            )
            for record_offset, commit in commits.items()
        ]

    def _list_findings(self) -> list[Finding]:
        oldest = {(txn.topic, txn.partition): txn for txn in reversed(self._outlooks)}
        completed = self._list_unstable()
        for txn in self._outlooks:
            for code, finding in self._describe(txn, txn is oldest[txn.topic, txn.partition]):
                finding = findings.complete_finding(code, finding, txn.broker)
                advice = finding.advice
                if finding.severity == INFO:
                    end = self._early_ends.get(txn.producer_id)
                    advice = Advice(self._explain_wait(txn), *(end.list_steps() if end else ()))
                if self.address:
                    advice = advice.fill_address(*self.address)
                completed.append(
                    replace(finding, advice=advice, refuted_by=_REFUTED_BY, status="new")
                )
        return finding_lists.sort_by_severity(completed)

    def _describe(self, txn: OpenTransaction, is_oldest: bool) -> Iterator[tuple[str, Finding]]:
        outlook = self._outlooks[txn]
        if hanging_transaction.is_reported(outlook.txn):
            finding = hanging_transaction.describe_hanging(self._make_hang(txn))
            if finding.record_outcome == RecordOutcome.UNKNOWN and (proof := self._proof):
                finding = replace(
                    finding,
                    explanation=f"{finding.explanation} {proof.text} {proof.command}",
                )
            yield hanging_transaction.CODE, finding
        if is_oldest:
            yield lso_pinned.CODE, _describe_pin(txn, outlook)
        for commit in self._list_commits(txn):
            yield committed_offset.CODE, committed_offset.describe_blocked(commit, outlook)


def _separate_shared_advice(lines: list[tuple[str, str]]) -> list[tuple[str, str]]:
    """In JSON, each doubt stands alone with its advice. A screen gives that advice once, before any grant.

    A visit stores its doubts, notes and reasons as whole sentences, so this looks for the constants that they were made
    of. It only moves text: advice that it does not find stays in its line.
    """
    for label, advice in (("ACLs", ACL_WARNING), ("Scope", USE_TOPIC_SCOPE)):
        shortened = [(own_label, text.replace(f". {advice}", "")) for own_label, text in lines]
        if shortened != lines:
            lines = [(label, f"{advice}."), *shortened]
    return lines


def _advise_waiting(outlook: Outlook) -> str:
    if outlook.txn.judgement == TxnJudgement.OPEN and outlook.txn.transactional_id is None:
        text = HIDDEN_OWNER
    elif outlook.txn.judgement == TxnJudgement.OPEN:
        text = LEGAL.format(deadline=outlook.deadline)
    else:
        text = _explain_undecided(outlook.txn)
    return f"{text} {outlook.rescue}".rstrip()


def _explain_undecided(txn: PartitionTxnRow) -> str:
    if is_at_risk(txn):
        text = PROBABLY_HANGS.format(reason=txn.reason)
    else:
        text = UNDECIDED.format(reason=txn.reason)
    step = advise_on_listed(txn)
    return f"{text} To find out, {step}." if step else text


def _describe_pin(seen: OpenTransaction, outlook: Outlook) -> Finding:
    txn = outlook.txn
    lso = max(seen.first_offset, seen.log_start_offset)
    severity, assumes = rate_open_transaction(txn.judgement)
    title, holder = lso_pinned.introduce_pin(txn, lso, seen.high_watermark)
    return txn.describe_data(
        label="pinned",
        severity=severity,
        assumes=assumes,
        title=title,
        explanation=f"{holder}. {outlook.deadline}",
        advice=Advice(lso_pinned.END_IT),
        places=[txn.cite(txn.first_offset, "first batch of the open transaction")],
        producer_epoch=seen.producer_epoch,
        until_ms=None,
    )
