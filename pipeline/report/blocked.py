"""The answer of `blocked`: the audit's findings and verdict, made of one visit to a running cluster."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from functools import cached_property

from rich.console import Console

from pipeline.cluster.pending_commits import PendingCommits
from pipeline.detect import committed_offset, hanging_transaction, lso_pinned
from pipeline.detect.common.open_transactions import (
    HANGING,
    MAY_HANG,
    Outlook,
    rate_open_transaction,
)
from pipeline.detect.common.rows import CommittedOffset
from pipeline.detect.common.visited import build_outlook
from pipeline.gold import findings
from pipeline.model.advice import ANY_CLUSTER, Advice
from pipeline.model.finding import INFO, Finding
from pipeline.model.text import format_count
from pipeline.model.verdict import Verdict
from pipeline.model.version import VERSION
from pipeline.replay.markers.txn_judgement import UNACCOUNTED
from pipeline.replay.markers.visit_judgement import OUTCOME_UNKNOWN
from pipeline.report.examples import group_by_cause, sort_findings
from pipeline.report.finding_text import print_list_entry
from pipeline.report.screen import COLOURS, print_labelled, print_line, print_whole
from pipeline.report.words import join_some, shorten
from pipeline.settings.config import Config
from pipeline.wire.sidecars.visit_file import OpenTransaction, Visit
from schemas.codes import TWO_PHASE_TIMEOUT_MS

MAX_SHOWN = 20
OVERDUE_MS = 120_000
"""A coordinator looks for timeouts every 10 or 60 seconds. The rest allows for this machine's clock."""
_OVERDUE = "by this machine's clock its deadline has passed, but its coordinator has not aborted it"
_AUDIT_TELLS = "The whole audit reads the coordinator's history, and can tell"
_LEGAL = "Do not abort: its owner can still commit it. {deadline}"
_UNDECIDED = "Do not abort: it is not known whether it hangs, because {reason}."
_REFUTED_BY = "a later look at the cluster, in which it has ended or its owner lists the partition"
_REST = "--format json"


@dataclass(frozen=True)
class Blocked:
    """Who blocks consumers.

    Attributes:
        config: Only `now_ms`, `redact` and `health.application_pattern` are used. The time can only prevent a pass.
        tool_options: The options with which Kafka's tools reach the cluster.
        audit_command: The command for the whole audit of the cluster.
    """

    visit: Visit
    pending: Mapping[OpenTransaction, PendingCommits]
    config: Config
    tool_options: str
    audit_command: str

    @property
    def verdict(self) -> Verdict:
        if self._select(*HANGING):
            return Verdict.FAILED
        return Verdict.UNKNOWN if self._list_doubts() else Verdict.PASSED

    def format_json(self) -> str:
        answer = {
            "verdict": self.verdict,
            "exit_code": self.verdict.exit_code,
            "findings": [finding.to_row() for finding in self._list_findings()],
            "could_not_judge": self._list_doubts(),
            "open_transactions": [
                asdict(txn)
                | {"judgement": outlook.txn.judgement, "deadline_ms": _find_deadline(txn)}
                for txn, outlook in self._outlooks.items()
            ],
            "notes": self.visit.notes,
            "cluster_id": self.visit.cluster_id,
            "coverage": {
                "brokers": self.visit.brokers,
                "topics": len(self.visit.examined),
                "partitions": self._count_partitions(),
            },
            "version": VERSION,
        }
        return json.dumps(answer, indent=1)

    def print_screen(self, target: Console) -> None:
        hanging, verdict = self._select(*HANGING), self.verdict
        headline = {
            Verdict.FAILED: format_count(len(hanging), "transaction hangs", "transactions hang"),
            Verdict.UNKNOWN: "could not tell whether a transaction hangs",
            Verdict.PASSED: "no transaction hangs",
        }
        print_line(target, f"{verdict.upper()}: {headline[verdict]}", f"bold {COLOURS[verdict]}")
        legal = sorted(self._select("open"), key=lambda txn: txn.owner.start_ms if txn.owner else 0)
        lists = {
            "Blocked": list(map(self._introduce, hanging)),
            "Unchecked": self._list_doubts(),
            "Open": [
                f"{self._introduce(txn)}. It is legal. {_advise_waiting(self._outlooks[txn])}"
                for txn in legal
            ],
        }
        for label, texts in lists.items():
            print_labelled(target, [(label, text) for text in shorten(texts, MAX_SHOWN, _REST)])
        faults = [
            finding for finding in sort_findings(self._list_findings()) if finding.severity != INFO
        ]
        for finding, consequences in group_by_cause(faults)[:MAX_SHOWN]:
            print_list_entry(target, finding, consequences)
        print_labelled(target, [("Note", note) for note in self.visit.notes])
        extent = (
            f"{format_count(self._count_partitions(), 'partition')} of "
            f"{format_count(len(self.visit.examined), 'topic')} on "
            f"{format_count(len(self.visit.brokers), 'broker')}"
        )
        print_labelled(target, [("Checked", extent)])
        if hanging or self._select(UNACCOUNTED):
            print_labelled(target, [("Next", f"{_AUDIT_TELLS} what became of the records:")])
            print_whole(target, f"          {self.audit_command}")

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
        if groups := sorted({commit.group_id for commit in self._list_commits(txn)}):
            text += f", offsets of group {join_some(groups)}"
        return text

    def _list_doubts(self) -> list[str]:
        by_reason = defaultdict(list)
        for txn in self._select(UNACCOUNTED):
            by_reason[self._outlooks[txn].txn.reason].append(self._introduce(txn))
        undecided = (
            f"{MAY_HANG}: {join_some(names, '; ')}. {_UNDECIDED.format(reason=reason)}"
            for reason, names in by_reason.items()
        )
        return [*undecided, *self.visit.doubts]

    @cached_property
    def _outlooks(self) -> dict[OpenTransaction, Outlook]:
        return {txn: self._build_outlook(txn) for txn in self.visit.open_transactions}

    def _build_outlook(self, txn: OpenTransaction) -> Outlook:
        outlook, deadline_ms = build_outlook(txn, self.visit, self.config), _find_deadline(txn)
        is_overdue = deadline_ms and deadline_ms + OVERDUE_MS < (self.config.now_ms or 0)
        if outlook.txn.judgement == "open" and is_overdue:
            return outlook._replace(
                txn=outlook.txn._replace(judgement=UNACCOUNTED, reason=_OVERDUE)
            )
        return outlook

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
        completed = []
        for txn, outlook in self._outlooks.items():
            for code, finding in self._describe(txn, txn is oldest[txn.topic, txn.partition]):
                finding = findings.complete_finding(code, finding, txn.broker)
                advice = finding.advice.fill_address(self.tool_options)
                if finding.severity == INFO:
                    advice = Advice(_advise_waiting(outlook))
                completed.append(
                    replace(finding, advice=advice, refuted_by=_REFUTED_BY, status="new")
                )
        return findings.sort_by_severity(completed)

    def _describe(self, txn: OpenTransaction, is_oldest: bool) -> Iterator[tuple[str, Finding]]:
        outlook = self._outlooks[txn]
        if outlook.txn.judgement in HANGING:
            is_renamed = self.config.redact or ANY_CLUSTER in (outlook.txn.transactional_id or "")
            finding = hanging_transaction.describe_hanging(outlook, is_redacted=is_renamed)
            if (outlook.txn.reason or "").endswith(OUTCOME_UNKNOWN):
                hint = f"{_AUDIT_TELLS} whether they were committed: {self.audit_command}"
                finding = replace(finding, explanation=f"{finding.explanation} {hint}")
            yield hanging_transaction.CODE, finding
        if is_oldest:
            yield lso_pinned.CODE, _describe_pin(txn, outlook)
        for commit in self._list_commits(txn):
            yield committed_offset.CODE, committed_offset.describe_blocked(commit, outlook)


def _advise_waiting(outlook: Outlook) -> str:
    template = _LEGAL if outlook.txn.judgement == "open" else _UNDECIDED
    return f"{template.format(deadline=outlook.deadline, reason=outlook.txn.reason)} {outlook.rescue}".rstrip()


def _find_deadline(txn: OpenTransaction) -> int | None:
    owner = txn.owner
    if owner is None or not owner.lists_partition or owner.timeout_ms == TWO_PHASE_TIMEOUT_MS:
        return None
    return owner.start_ms + owner.timeout_ms


def _describe_pin(seen: OpenTransaction, outlook: Outlook) -> Finding:
    txn, lso = outlook.txn, max(seen.first_offset, seen.log_start_offset)
    severity, certainty = rate_open_transaction(txn.judgement)
    title, holder = lso_pinned.introduce_pin(txn, lso, seen.high_watermark)
    return txn.describe_data(
        label="pinned",
        severity=severity,
        certainty=certainty,
        title=title,
        explanation=f"{holder}. {outlook.deadline}",
        advice=Advice(lso_pinned.END_IT),
        places=[txn.cite(txn.first_offset, "first batch of the open transaction")],
        producer_epoch=seen.producer_epoch,
        until_ms=None,
    )
