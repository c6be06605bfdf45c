"""`show`: what became of a record, a partition, a producer or a group, and the details of a finding."""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial

from jobs import self_check
from pipeline.answers import questions
from pipeline.answers.answer import Fact, SubjectAnswer, Word
from pipeline.answers.answer_text import print_answer
from pipeline.answers.consumers.application_list import print_applications
from pipeline.answers.copy_tables import CopyTables, open_copies
from pipeline.answers.errors.symptoms import find_symptom
from pipeline.answers.errors.unknown_errors import answer_unknown_error
from pipeline.answers.expired_rows import READ_AGAIN
from pipeline.answers.paste.events import Paste, read_paste
from pipeline.answers.record_checks import suggest_declaration
from pipeline.answers.texts.absent_names import is_whole
from pipeline.answers.texts.dump_origin import list_foreign_logs
from pipeline.answers.texts.mentions import find_mentions, parse_place
from pipeline.answers.texts.pasted import describe_pasted
from pipeline.answers.texts.pasted_answers import answer_errors, answer_text, answer_tickets
from pipeline.earlier_releases.summaries import may_have_selection
from pipeline.gold.affected_ranges import load_ranges
from pipeline.model.credentials import redact
from pipeline.model.errors import AuditError, LostTable, UsageError
from pipeline.model.escaping import quote_words
from pipeline.model.finding import MIN_ID_LENGTH, Coordinates, Finding, match_id
from pipeline.model.installation import get_launcher
from pipeline.model.summary import PartialSummary, Summary, parse_summary
from pipeline.model.text import format_count, sanitise
from pipeline.report import finding_text, rule_text, run_text, screen
from pipeline.report.acceptance import list_whole_problems
from pipeline.report.advice import format_question, format_run_options, is_for_python
from pipeline.report.applications.declaration import print_declaration
from pipeline.report.applications.read import (
    list_checkpoints,
    list_table_writers,
    read_applications,
    resolve_checkpoint,
)
from pipeline.report.applications.terminal import print_view
from pipeline.report.applications.view import ApplicationView
from pipeline.report.causes import find_effects
from pipeline.report.examples import sort_findings
from pipeline.report.growth import describe_growth
from pipeline.report.timeline.build import Timeline, build_timelines
from pipeline.report.words import join_some
from pipeline.run.verdict.main_judgement import read_main_findings, restore_summary, select_judged
from pipeline.settings.patterns import suggest
from pipeline.storage import commits, store, threads, unfinished
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.stored import read_completed_runs
from schemas import bronze, gold
from schemas.applications import GROUP_TOPIC
from schemas.codes import OFFSETS_TOPIC

EVENTS, LANES = 200, 50
"""The limits of a finding's timeline. A lane is a partition, a transactional id or a group."""
CONTEXT_EVENTS = 12
"""How many events follow an answer that has no finding, or a finding that points at no record."""
APPLICATIONS = "applications"
"""This question lists all applications, unless the run has something of that name."""
ASK_BY_PSEUDONYM = (
    "The run is redacted, so ask for ids, groups and Streams topics by their pseudonyms"
)
_MAX_NAME_LENGTH = 32_767
"""Kafka's protocol has no longer string."""
_ID = re.compile(rf"[0-9a-f]{{{MIN_ID_LENGTH},64}}", re.IGNORECASE)
_NAMES = ("topic", "transactional_id", "group_id", "code", "class")
_ReadViews = Callable[[str], Sequence[ApplicationView]]


@dataclass(frozen=True, order=True)
class StoredRun:
    """A run in an output root. If it has a list of `timelines`, they are added there instead of being printed.

    `is_named` says that the user chose this run. The printed commands then name it too.
    """

    root: str
    run_id: str
    timelines: list[Timeline] | None = None
    is_named: bool = False

    @cached_property
    def tables(self) -> RunTables:
        return RunTables(self.root, self.run_id)

    @property
    def named_id(self) -> str | None:
        return self.run_id if self.is_named else None

    def read_summary(self) -> Summary | None:
        """Returns `summary.json`, which a run that did not finish lacks."""
        file = store.join(self.root, "runs", self.run_id, "summary.json")
        if not store.exists(file):
            return None
        try:
            return {**parse_summary(store.read_bytes(file)), "run_id": self.run_id}
        except ValueError:
            raise AuditError(f"{sanitise(file)} is damaged. Run gate to write it again") from None

    def read_findings(self) -> list[Finding]:
        """Returns the lines of `findings.jsonl`."""
        file = store.join(self.root, "runs", self.run_id, "findings.jsonl")
        findings = []
        for number, line in enumerate(store.read_lines(file), 1):
            try:
                findings.append(Finding.from_row(json.loads(line)))
            except ValueError, KeyError, TypeError:
                raise AuditError(
                    f"{sanitise(file)}:{number}: not a finding, the file is damaged. Audit the same input again"
                ) from None
        return findings

    def read_results(self, *, is_for_list: bool = False) -> tuple[Summary | None, list[Finding]]:
        """Returns the summary and the findings that answers rest on, whatever a team's `gate` has selected.

        The audit's own selection limits only a list. An answer about one subject would be wrong without its findings.
        If the output has lost `gold.finding`, only the selected findings remain, and the summary names the selection.
        """
        summary = self.read_summary()
        if summary is None or not may_have_selection(summary) or gold.FINDING in self.tables.lost:
            return summary, self.read_findings()
        summary, findings = restore_summary(summary), read_main_findings(self.tables, summary)
        if is_for_list:
            return summary, select_judged(findings, summary)
        return {**summary, "selection": {}}, findings


@commits.remember_listings()
def run(question: str, output: str, only: StoredRun | None = None) -> int:
    """Prints the answer. A finding's id is looked up in all runs, everything else in the newest.

    Args:
        question: At least six characters of a finding's id; `topic-partition@offset`, a partition, topic,
            transactional id, application, producer id, group, detector, class or rule; or a text that names some
            of these. Empty lists the rules that did not pass, all findings and the first applications.
        only: The one run to ask.

    Returns:
        0, or 3 if only a pasted table, dump or error could be read, because it names nothing of a run.

    Raises:
        UsageError: Nothing matches, or several findings have that prefix.
    """
    runs = [replace(only, is_named=True)] if only else _list_runs(output)
    if not runs:
        return _show_without_run(question, output)
    if _ID.fullmatch(question) and any(_show_by_id(question, stored) for stored in runs):
        return 0
    newest = runs[0]
    target = screen.make_console()
    judgement, findings = newest.read_results(is_for_list=not question)
    summary: PartialSummary = judgement or PartialSummary(run_id=newest.run_id)
    ask = partial(format_question, output=newest.root, run_id=newest.named_id)
    screen.print_labelled(target, [("Note", text) for text in _list_limits(newest, judgement)])
    # A team's `gate` may have had further rules.
    for with_rules in (summary, newest.read_summary() or summary):
        if rule_text.print_named_rule(target, with_rules, question, ask):
            return 0
    rule_text.print_unmet_rules(target, summary, question, ask)
    if question:
        if exit_code := _show_subject(question, newest, judgement, findings, ask):
            return exit_code
    else:
        screen.print_labelled(target, run_text.list_possible_hangs(summary))
        heading = f"Findings of run {newest.run_id}: {len(findings) or 'none'}"
        finding_text.print_names(target, heading, sort_findings(findings))
        _show_applications(newest, ask, is_asked=False)
    if doubts := summary.get("could_not_judge"):
        count = format_count(len(doubts), "thing")
        text = f"The audit could not check {count}. See `report --details`."
        screen.print_line(target, text, "yellow")
    return 0


def _show_without_run(question: str, output: str) -> int:
    paste = read_paste(question)
    _print_answers(answer_errors(paste), str, is_spaced=True)
    if unfinished.is_marked(output):
        raise UsageError(
            unfinished.describe_next_step(output)
            or f"no run in {sanitise(output)}: its first audit has not finished"
        )
    advice = find_mentions(paste).advise_copy()
    return _show_text_alone(
        paste,
        f"no run in {sanitise(output)}: --output must name the output folder of an audit. "
        f"First audit a running cluster with --bootstrap-server, or a copy with --input. {advice}",
    )


def _show_subject(
    question: str,
    newest: StoredRun,
    judgement: Summary | None,
    findings: list[Finding],
    ask: rule_text.Ask,
) -> int:
    """Tries the question as a name, as a pipeline's table and as a pasted text. Returns the exit code of `run`."""
    target = screen.make_console()
    summary: PartialSummary = judgement or PartialSummary(run_id=newest.run_id)
    question = resolve_checkpoint(summary, question)
    paste = read_paste(question)
    copies = open_copies(
        _allow_unneeded(newest.tables, summary, question, paste), summary, findings
    )
    foreign_logs = [list_foreign_logs(copy, paste.dump_lines) for copy in copies]
    if copies and all(foreign_logs):
        _print_answers(answer_errors(paste), ask, is_spaced=True)
        names = join_some([name or "an unnamed partition" for name in foreign_logs[0]])
        reason = f"the dump of {names} does not match any log of run {newest.run_id}."
        return _show_text_alone(paste, reason)
    copies = [copy for copy, names in zip(copies, foreign_logs, strict=True) if not names]
    may_be_name = len(question) <= _MAX_NAME_LENGTH
    is_answered = may_be_name and _show_answer(
        question, newest, copies, findings, ask, summary=judgement
    )
    for writer in () if is_answered else list_table_writers(summary, question):
        screen.print_labelled(target, [("Table", f"{question} is an output of {writer}.")])
        copies = open_copies(
            _allow_unneeded(newest.tables, summary, writer, paste), summary, findings
        )
        is_answered |= _show_answer(writer, newest, copies, findings, ask, summary=judgement)
    read_views = partial(_read_views, newest, judgement, findings)
    if not is_answered and question == APPLICATIONS:
        _show_applications(newest, ask, is_asked=True)
    elif not is_answered and not _show_pasted(question, paste, copies, ask, read_views):
        if _show_errors_alone(question, paste, ask):
            return 3
        # It may be a group that has committed no offsets.
        newest.tables.require(bronze.GROUP_METADATA)
        trace = _format_trace(redact(question), newest)
        return _show_text_alone(
            paste,
            _explain_no_match(question, paste, summary, copies, findings, trace_command=trace),
        )
    if copies and copies[0].has_earlier_nights:
        text = "This answer covers this run and the earlier nights that are kept."
        screen.print_labelled(target, [("Nights", text)])
    return 0


def _list_limits(stored: StoredRun, summary: Summary | None) -> Iterator[str]:
    """Yields why an answer may be about other logs, be older, or know less than its reader expects."""
    if self_check.is_root(stored.root):
        yield self_check.NOTE
    if not stored.is_named and unfinished.is_marked(stored.root):
        yield f"A later audit has not finished. This answer is about the earlier run {stored.run_id}."
    if summary and summary.get("selection"):
        yield f"This answer includes only the findings of {run_text.describe_selection(summary)}."


def _show_applications(stored: StoredRun, ask: rule_text.Ask, *, is_asked: bool) -> None:
    """Unless they are asked for, applications are left out if there are none or their tables are lost."""
    summary, findings = stored.read_results(is_for_list=True)
    if is_asked:
        stored.tables.require(GROUP_TOPIC)
    views, limits = read_applications(stored.tables, summary, findings) if summary else ([], [])
    target = screen.make_console()
    if views:
        if not is_asked:
            print()
        print_applications(target, views, ask, None if is_asked else ask(APPLICATIONS))
    elif is_asked:
        screen.print_line(target, " ".join(["The run has no application.", *limits]))


def _print_answers(
    answers: Sequence[SubjectAnswer], ask: rule_text.Ask, *, is_spaced: bool = False
) -> None:
    """Puts an empty line between the answers, and with `is_spaced` also after the last."""
    for answer in answers:
        print_answer(screen.make_console(), answer, ask)
        if is_spaced or answer is not answers[-1]:
            print()


def _allow_unneeded(
    tables: RunTables, summary: PartialSummary, question: str, paste: Paste
) -> RunTables:
    """Every name is tried as a group, but only the answer about a group needs its rebalances from bronze."""
    if not tables.find_loss(bronze.GROUP_METADATA):
        return tables
    words = {question, *paste.words, *find_mentions(paste).list_subjects()}
    is_group = any(words & copy.groups for copy in open_copies(tables.allow_lost(), summary, ()))
    return tables if is_group else tables.allow_lost(bronze.GROUP_METADATA)


def _show_text_alone(paste: Paste, reason: str) -> int:
    answer = describe_pasted(paste)
    if not answer:
        raise UsageError(reason)
    answer.facts.insert(
        0, Fact(Word.UNKNOWN, f"Only the text itself was read, because of this: {reason}")
    )
    _print_answers([answer], str)
    return 3


def find_run(output: str, run_id: str) -> StoredRun:
    """Returns the run that `--run-id` names. Raises `UsageError` if the output has no findings of that run."""
    runs = _list_runs(output)
    for stored in runs:
        if stored.run_id == run_id:
            return stored
    newest = ", ".join(stored.run_id for stored in runs[:5]) or "none"
    raise UsageError(
        unfinished.describe_next_step(output, run_id)
        or sanitise(f"{output} holds no completed run {run_id}; its newest ones: {newest}")
    )


def _list_runs(output: str) -> list[StoredRun]:
    """Returns the runs of an output and then those of its self-check, each with the newest first.

    Copying an output changes the times of its files, so `gold.run` orders the runs of one root.
    """
    folders = [
        (root, folder.name)
        for root in (output, *self_check.list_roots(output))
        for folder in store.list_folder(store.join(root, "runs"))
        if folder.is_folder
    ]
    addresses = [store.join(root, "runs", name) for root, name in folders]
    listings = threads.map_requests(store.list_folder, addresses, output)
    runs = [
        (file.modified_ns, StoredRun(*folder))
        for folder, files in zip(folders, listings, strict=True)
        for file in files
        if file.name == "findings.jsonl"
    ]
    by_time = [run for _, run in sorted(runs, reverse=True)]
    ordered = []
    for root in sorted(dict.fromkeys(run.root for run in by_time), key=lambda root: root != output):
        sequences = {row["run_id"]: row["sequence"] for row in read_completed_runs(root)}
        of_root = [run for run in by_time if run.root == root]
        ordered += sorted(of_root, key=lambda run: -sequences.get(run.run_id, 0))
    return ordered


def _show_by_id(prefix: str, stored: StoredRun) -> bool:
    _, findings = stored.read_results()
    matches = match_id(findings, prefix)
    if len(matches) > 1:
        ids = ", ".join(finding.finding_id[:12] for finding in matches[:5])
        raise UsageError(f"{len(matches)} findings begin with {prefix}: {ids}")
    if matches:
        notes = [("Note", text) for text in _list_limits(stored, None)]
        screen.print_labelled(screen.make_console(), notes)
        _show_finding(matches[0], findings, stored)
    return bool(matches)


def _show_answer(
    question: str,
    stored: StoredRun,
    copies: Sequence[CopyTables],
    findings: list[Finding],
    ask: rule_text.Ask,
    *,
    summary: Summary | None,
) -> bool:
    """Prints the answer, the view of an application, and then the findings about the subject or its timeline."""
    target = screen.make_console()
    exact, related = questions.match_findings(findings, question)
    try:
        answers = questions.answer(copies, question)
    except LostTable as error:
        if not exact and not related:
            raise
        answers = [SubjectAnswer([Fact(Word.UNKNOWN, f"Only the findings can be shown: {error}")])]
    _print_answers(answers, ask)
    read_views = partial(_read_views, stored, summary, findings)
    views = read_views(question)
    _print_views(views, stored, summary, ask, follows_answer=bool(answers))
    shown_groups = {view.group_id for view in views}
    exact = [finding for finding in exact if finding.group_id not in shown_groups]
    if exact:
        if answers:
            print()
        _show_finding(exact[0], findings, stored)
        if others := exact[1:] + related:
            finding_text.print_names(target, "Also there:", others)
    elif related:
        finding_text.print_names(
            target, f"Findings of run {stored.run_id} for {question}:", related
        )
    elif answers or views:
        screen.print_labelled(target, [("Run", stored.run_id)])
        if subject := questions.find_timeline_subject(copies, question):
            _show_timeline(subject, stored, CONTEXT_EVENTS)
    if not views:
        _show_declaration(copies, answers, read_views)
    return bool(answers or views or exact or related)


def _print_views(
    views: Sequence[ApplicationView],
    stored: StoredRun,
    summary: Summary | None,
    ask: rule_text.Ask,
    *,
    follows_answer: bool,
) -> None:
    target = screen.make_console()
    if follows_answer and not views and (folder := stored.tables.find_loss(GROUP_TOPIC)):
        screen.print_line(target, f"Applications are not shown: the output has lost {folder}.")
    for view in views:
        if follows_answer:
            print()
        own = load_ranges(stored.tables.allow_lost(), view.findings)
        print_view(
            target,
            view._replace(findings=own),
            ask,
            partial(describe_growth, summary, stored.tables),
        )


def _show_pasted(
    text: str,
    paste: Paste,
    copies: Sequence[CopyTables],
    ask: rule_text.Ask,
    read_views: _ReadViews,
) -> bool:
    """Prints the answer for each subject of a text; returns whether the run knows any."""
    answers = answer_text(copies, paste) if re.search(r'[\s="]', text) else []
    answers = answers or answer_tickets(copies, paste)
    _print_answers(answers, ask)
    _show_declaration(copies, answers, read_views)
    return bool(answers)


def _show_declaration(
    copies: Sequence[CopyTables], answers: Sequence[SubjectAnswer], read_views: _ReadViews
) -> None:
    if copies:
        print_declaration(
            screen.make_console(), suggest_declaration(copies[0], answers, read_views)
        )


def _read_views(
    stored: StoredRun, summary: Summary | None, findings: list[Finding], name: str
) -> list[ApplicationView]:
    return read_applications(stored.tables, summary, findings, name).views if summary else []


def _show_errors_alone(question: str, paste: Paste, ask: rule_text.Ask) -> bool:
    """Prints the errors of a text that the run knows nothing about. Returns whether the text asks for nothing else."""
    errors = answer_errors(paste)
    is_text = len(question.split()) > 1
    has_subject = paste.rows or paste.dump_lines or find_mentions(paste).list_subjects()
    if errors and is_text and not has_subject:
        text = (
            "The text names no partition, producer or group of this run, so only its error is explained. To learn "
            "what became of the records, add the lines around it, or ask for the transactional id or the group."
        )
        _print_answers([SubjectAnswer([Fact(Word.UNKNOWN, text, "no_subject")]), *errors], ask)
        return True
    if is_text and (unknown_error := answer_unknown_error(paste)):
        errors.append(unknown_error)
    _print_answers(errors, ask, is_spaced=True)
    return False


def _explain_no_match(
    question: str,
    paste: Paste,
    summary: PartialSummary,
    copies: Sequence[CopyTables],
    findings: list[Finding],
    *,
    trace_command: str,
) -> str:
    mentions = find_mentions(paste)
    is_name = "\n" not in question and len(question) < 300 and not mentions.rows
    subject = redact(question) if is_name else join_some(mentions.list_subjects()) or "this text"
    message = f"run {summary['run_id']} has nothing about {subject}"
    if is_name:
        names = {name for finding in findings for name in map(finding.get_column, _NAMES) if name}
        names.update(list_checkpoints(summary))
        message += suggest(question, names | questions.list_similar_names(copies, question))
        if symptom := find_symptom(question):
            message += f". If that is a symptom, run {get_launcher()} explain {symptom.name}"
        elif not mentions.list_subjects() and "redaction" not in summary:
            message += (
                f". If it is the id of an event, such as an order, follow it with `{trace_command}`"
            )
    for sentence in _describe_search(question, summary, copies):
        message += f". {sentence}"
    if parse_place(question) and not mentions.places:
        message += ". If it is a partition, copy the directory of that name from log.dirs"
    advice = mentions.advise_copy() or (
        "Ask for TOPIC-PARTITION@OFFSET, a partition, topic, transactional id, producer id or group of the copy, or "
        f"at least {MIN_ID_LENGTH} characters of a finding's id. `show` alone lists the findings."
    )
    return f"{message}. {advice}"


def _format_trace(event_id: str, stored: StoredRun) -> str:
    if is_for_python():
        return f"run.trace({json.dumps(event_id)})"
    options = format_run_options(stored.root, stored.named_id)
    end_of_options = "-- " if event_id.startswith("-") else ""
    return f"{get_launcher()} trace {options} {end_of_options}{quote_words(event_id)}"


def _describe_search(
    question: str, summary: PartialSummary, copies: Sequence[CopyTables]
) -> Iterator[str]:
    """Says how much it means that the run does not know a name. The sentences have no full stop."""
    if copies:
        copy = copies[0]
        may_be_group = re.fullmatch(r"[\w.-]+", question) and not copy.is_redacted
        if copy.expired_partitions:
            yield "Earlier runs of this incremental audit have expired, and they may have known it"
            yield READ_AGAIN.rstrip(".")
        elif may_be_group and is_whole(copy, OFFSETS_TOPIC):
            yield f"The audit read {OFFSETS_TOPIC}, which holds no group of that name"
    if "redaction" in summary:
        yield ASK_BY_PSEUDONYM
    if "input" in summary and summary["input"].get("only_some_topics"):
        yield "The run read only the topics of --topics"


def _show_finding(finding: Finding, findings: list[Finding], stored: StoredRun) -> None:
    cause_ids = find_effects(findings)
    cause_id = cause_ids.get(finding.finding_id)
    cause = next((other for other in findings if other.finding_id == cause_id), None)
    summary = stored.read_summary()
    pattern = summary.get("application_pattern") if summary else None
    effects = [other for other in findings if cause_ids.get(other.finding_id) == finding.finding_id]
    finding, *effects = load_ranges(stored.tables.allow_lost(), [finding, *effects])
    if folder := stored.tables.find_loss(gold.AFFECTED_RANGE):
        text = f"The affected records are not shown: the output has lost {folder}."
        screen.print_labelled(screen.make_console(), [("Note", text)])
    problem = list_whole_problems(restore_summary(summary), findings, [finding]) if summary else ()
    finding_text.print_details(
        screen.make_console(),
        finding,
        stored.root,
        cause,
        pattern,
        stored.named_id,
        effects=effects,
        problem=problem,
        growth=describe_growth(summary, stored.tables, finding),
    )
    has_place = finding.first_offset is not None or finding.evidence
    _show_timeline(finding, stored, EVENTS if has_place else CONTEXT_EVENTS)
    if similar := [other for other in effects if other.code == finding.code]:
        finding_text.print_names(
            screen.make_console(), "The same problem in other places:", similar
        )


def _show_timeline(subject: Finding | Coordinates, stored: StoredRun, max_events: int) -> None:
    target = screen.make_console()
    try:
        (timeline,) = build_timelines(stored.tables, [subject], max_events, LANES)
        lost = stored.tables.lost
    except (AuditError, OSError) as error:
        text = f"no timeline: the tables of run {stored.run_id} cannot be read: {error}"
        screen.print_line(target, text, prefix="  ")
    else:
        if stored.timelines is None:
            finding_text.print_timeline(target, timeline)
        else:
            stored.timelines.append(timeline)
        if folders := sorted({lost[table] for table in lost if table.layer != "gold"}):
            text = f"The timeline may be incomplete: the output has lost {', '.join(folders)}."
            screen.print_line(target, text, prefix="  ")
