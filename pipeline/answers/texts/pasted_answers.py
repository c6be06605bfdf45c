"""Answers a pasted text from a run: each subject that it names, and then each error that it holds."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain

from pipeline.answers import questions
from pipeline.answers.answer import Aside, Fact, Part, SubjectAnswer, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.errors.client_errors import find_errors
from pipeline.answers.errors.defects import answer_defects, find_named
from pipeline.answers.errors.entries import Clues
from pipeline.answers.errors.unknown_errors import answer_unknown_error
from pipeline.answers.expired_rows import EXPIRED, describe_expired
from pipeline.answers.first_word import settle_first_word
from pipeline.answers.logs.partitions import cite_finding
from pipeline.answers.paste.events import Paste
from pipeline.answers.producers.failed_transactions import EMPTY_TRANSACTION, answer_failures
from pipeline.answers.producers.id_history import trace_writer
from pipeline.answers.record_checks import CHECK_SENDS
from pipeline.answers.texts.absent_names import answer_absent
from pipeline.answers.texts.acknowledgements import (
    describe_repeats,
    find_acknowledgements,
    remove_responses,
    widen_acknowledged,
)
from pipeline.answers.texts.client_refusals import (
    describe_refused_batch,
    describe_unmatched_acks,
    find_implicit_acks,
    find_refused_batches,
)
from pipeline.answers.texts.failures import find_failures
from pipeline.answers.texts.job_progress import INCOMPLETE_REPORT, describe_batches
from pipeline.answers.texts.mentions import (
    MentionedPlace,
    Mentions,
    find_mentions,
    parse_place,
    parse_writer,
)
from pipeline.answers.texts.pasted import describe_pasted
from pipeline.answers.texts.refusals import (
    Outcome,
    Refusal,
    describe_refusal,
    find_refusals,
    list_refuted_causes,
    remove_refusals,
)
from pipeline.answers.texts.resets import (
    describe_cut_resets,
    describe_order,
    describe_reset,
    find_cut_resets,
    find_logged_resets,
)
from pipeline.answers.texts.spark_errors import describe_job_offset, find_job_offsets
from pipeline.model.advice import Step
from pipeline.model.escaping import quote_words
from pipeline.model.installation import get_launcher
from pipeline.model.text import format_count
from pipeline.report.words import MAX_NAMED, join_some, name_partition

MAX_QUESTIONS = 10
"""How many subjects of a pasted text are answered."""


def answer_text(copies: Sequence[CopyTables], paste: Paste) -> list[SubjectAnswer]:
    """Returns nothing if the run knows nothing about any subject of the text."""
    acknowledgements = find_acknowledgements(paste)
    refusals = find_refusals(paste)
    batches = find_refused_batches(paste)
    troubled = {
        *(MentionedPlace(refusal.topic, refusal.partition) for refusal in refusals),
        *(batch.place for batch in batches),
        *find_implicit_acks(paste),
        *(place.drop_offset() for place in acknowledgements.repeated),
    }
    mentions = questions.read_text(copies, remove_responses(paste))
    mentions.places = widen_acknowledged(mentions.places, acknowledgements, troubled)
    subjects = questions.list_questions(copies, mentions)
    answers = {
        subject: questions.answer(copies, subject) or _answer_absent(copies, subject, mentions)
        for subject in subjects[:MAX_QUESTIONS]
    }
    newest = copies[0]
    job = _answer_spark_job(newest, paste)
    if not job and not any(answers.values()):
        return []
    _add_findings(newest, answers)
    resets = _answer_resets(newest, paste)
    refused = _answer_refusals(newest, refusals, describe_refusal)
    sends = _answer_refusals(newest, batches, describe_refused_batch)
    sends.add([*describe_unmatched_acks(paste, batches), *describe_repeats(acknowledgements)])
    failed = _answer_failed_writes(newest, paste, answers)
    if unsure := next(filter(_may_have_lost_sends, [refused, sends, failed]), None):
        unsure.add([CHECK_SENDS])
    result = [
        *filter(None, [job, resets, refused, sends, failed]),
        *questions.answer_timeouts(copies, subjects),
    ]
    for answer in chain.from_iterable(sorted(answers.values(), key=_is_ordinary)):
        _drop_repeats(answer, result, answers)
        result.append(answer)
    clues = _collect_clues(newest, answers, mentions)
    if refusals:
        clues = _add_refusal_clues(clues, newest, refusals, refused)
    elif batches and {fact.kind for fact in sends.facts} == {Outcome.NOT_STORED}:
        clues = clues._replace(refuted=frozenset([Outcome.OLD_RETRY]))
    clues = _add_empty_clues(clues, failed)
    result += answer_errors(
        paste, clues._replace(shown=clues.shown | {fact.kind for fact in job.facts})
    )
    result += _compare_tickets(newest, paste)
    if progress := SubjectAnswer().add(describe_batches(newest, paste.batches)):
        result.append(progress)
    if pasted := describe_pasted(paste, set(map(name_partition, newest.partitions.values()))):
        note = "The pasted text may be older or newer than the audit. By itself, it shows the following."
        pasted.facts.insert(0, Fact("Note", note))
        result.append(pasted)
    problems = [fact for subject in answers for fact in questions.cite_problems(copies, subject)]
    _add_problems(result, paste, mentions, problems, has_fault=bool(failed or resets))
    rest = SubjectAnswer().add(_list_unanswered(newest, mentions, subjects, answers))
    return [*result, rest] if rest else result


def _add_problems(
    answers: Sequence[SubjectAnswer],
    paste: Paste,
    mentions: Mentions,
    problems: Sequence[Fact],
    *,
    has_fault: bool,
) -> None:
    """Beside a known error, an unknown one is often its effect. It is then named only to prevent a good first word."""
    names_record = any(place.offset is not None for place in mentions.places)
    unknown = answer_unknown_error(paste, names_record=names_record)
    if unknown and not find_errors(paste):
        answers[0].add(unknown.facts)
    settle_first_word(answers, dict.fromkeys([*unknown.facts, *problems]), has_fault=has_fault)
    if any(fact in answers[0].facts for fact in unknown.facts):
        answers[0].add(unknown.steps)


def answer_tickets(copies: Sequence[CopyTables], paste: Paste) -> list[SubjectAnswer]:
    """Answers a text that names known defects, and nothing that a run could hold."""
    if not copies or paste.text.isdigit() or not find_named(paste):
        return []
    if paste.rows or paste.dump_lines or find_mentions(paste).list_subjects():
        return []
    return [*answer_errors(paste), *_compare_tickets(copies[0], paste)]


def _compare_tickets(copy: CopyTables, paste: Paste) -> Iterator[SubjectAnswer]:
    """Lists the findings that each named defect can cause."""
    for defect in find_named(paste):
        findings = [
            finding
            for finding in copy.findings
            if f"{finding.code}/{finding.label}" in defect.classes
        ]
        if findings:
            count = format_count(len(findings), "finding")
            text = f"The run has {count} of a kind that {defect.id} can cause. That does not prove this cause."
        else:
            text = f"The run has no finding of a kind that {defect.id} can cause. That does not rule out the defect."
        answer = SubjectAnswer([Fact("Defect", text, "defect_findings")])
        yield answer.add(cite_finding("Finding", finding) for finding in findings[:MAX_NAMED])


def _drop_repeats(
    answer: SubjectAnswer, earlier: Sequence[SubjectAnswer], subjects: Collection[str]
) -> None:
    """An earlier total includes the timeouts of each id, and a step or a finding is needed only once."""
    if any(fact.label is Aside.TIMEOUTS for other in earlier for fact in other.facts):
        answer.facts = [fact for fact in answer.facts if fact.label is not Aside.TIMEOUTS]
    citations = {fact for other in earlier for fact in other.facts if fact.kind == "finding"}
    answer.facts = [fact for fact in answer.facts if fact not in citations] or answer.facts
    earlier_steps = [step for other in earlier for step in other.steps]

    def is_needed(step: Step) -> bool:
        is_answered = step.kind == "ask_group" and step.question in subjects
        return step not in earlier_steps and not is_answered

    answer.steps = list(filter(is_needed, answer.steps))


def _answer_failed_writes(
    copy: CopyTables, paste: Paste, answers: Mapping[str, list[SubjectAnswer]]
) -> SubjectAnswer:
    """If Kafka knows none of the names, ABSENT already says all that the logs show about the failure."""
    if all(own and own[0].facts[0].label is Word.ABSENT for own in answers.values()):
        return SubjectAnswer()
    writers = [
        writer
        for writer in map(parse_writer, answers)
        if writer.transactional_id in copy.ids or writer.producer_id is not None
    ]
    return SubjectAnswer().add(answer_failures(copy, find_failures(paste, writers)))


def _answer_spark_job(copy: CopyTables, paste: Paste) -> SubjectAnswer:
    result = SubjectAnswer()
    for offset in find_job_offsets(paste):
        result.add(describe_job_offset(copy, offset))
    if rest := result.facts[MAX_QUESTIONS:]:
        more = (
            f"This leaves out {len(rest):,} more of the job's offsets. To check them all, name its checkpoint in the "
            "setting applications."
        )
        result.facts[MAX_QUESTIONS:] = [Fact("More", more)]
    if paste.has_incomplete_report:
        result.add([INCOMPLETE_REPORT])
    return result


def _answer_resets(copy: CopyTables, paste: Paste) -> SubjectAnswer:
    result = SubjectAnswer()
    resets = find_logged_resets(paste, copy.groups)
    for reset in resets[:MAX_QUESTIONS]:
        result.add(describe_reset(copy, reset))
    result.add(describe_order(resets))
    if rest := resets[MAX_QUESTIONS:]:
        names = join_some([f"{reset.topic}-{reset.partition}" for reset in rest])
        result.add(
            [Fact("More", f"The text also shows resets in {names}. Paste their lines alone.")]
        )
    if find_cut_resets(paste):
        result.add(describe_cut_resets())
    return result


def _answer_refusals[RefusalT](
    copy: CopyTables,
    refusals: Sequence[RefusalT],
    describe: Callable[[CopyTables, RefusalT], Fact],
) -> SubjectAnswer:
    result = SubjectAnswer([describe(copy, refusal) for refusal in refusals[:MAX_QUESTIONS]])
    result.facts.sort(key=lambda fact: fact.label is not Word.LOST)
    if rest := refusals[MAX_QUESTIONS:]:
        text = (
            f"This leaves out {len(rest):,} more of the refused batches. Paste their lines alone."
        )
        result.add([Fact("More", text)])
    return result


def _may_have_lost_sends(answer: SubjectAnswer) -> bool:
    """The logs do not settle that, whereas they show what an aborted or an empty transaction held."""
    settled = ("failed_transaction", "stated_outcome", EMPTY_TRANSACTION)
    return any(fact.is_outcome and fact.kind not in settled for fact in answer.facts)


def _add_empty_clues(clues: Clues, failed: SubjectAnswer) -> Clues:
    """A transaction that never began was neither committed nor aborted."""
    outcomes = [fact for fact in failed.facts if fact.is_outcome]
    if {fact.kind for fact in outcomes} != {EMPTY_TRANSACTION}:
        return clues
    refuted = {"already_committed", "timeout", "newer_producer", "commit_after_abort"}
    is_proven = all(fact.label is Word.IDLE for fact in outcomes)
    proven = {EMPTY_TRANSACTION, "no_transaction"} if is_proven else set()
    return clues._replace(proven=clues.proven | proven, refuted=clues.refuted | refuted)


def _add_refusal_clues(
    clues: Clues, copy: CopyTables, refusals: Sequence[Refusal], refused: SubjectAnswer
) -> Clues:
    """The error is explained once, so a cause is proven or refuted only if that holds for every refused batch."""
    outcomes = frozenset(fact.kind for fact in refused.facts)
    refuted = set.intersection(*(list_refuted_causes(copy, refusal) for refusal in refusals))
    return clues._replace(
        proven=outcomes if len(outcomes) == 1 else frozenset(), refuted=frozenset(refuted)
    )


def answer_errors(paste: Paste, clues: Clues | None = None) -> list[SubjectAnswer]:
    """Returns an answer for each error and each known defect. Without clues, only the text counts."""
    clues = (clues or Clues())._replace(text=paste.text.lower())
    errors = [
        SubjectAnswer(
            [Fact("Error", f"{error.names[0]}: {error.happened}", error.names[0])],
            [error.explain(clues)] if error.causes else [],
            [
                Step(
                    "Read what this error means for your records, and how to continue:",
                    f"{get_launcher()} explain {quote_words(error.names[0])}",
                    kind="explain",
                )
            ],
        )
        for error in find_errors(paste)
    ]
    # If the log has shown why a batch was refused, its line needs no guess.
    is_explained = not clues.proven.isdisjoint((Outcome.OVERTAKEN, Outcome.OLD_RETRY))
    return [*errors, *answer_defects(remove_refusals(paste) if is_explained else paste)]


def _is_ordinary(answers: Iterable[SubjectAnswer]) -> bool:
    """Whether the answers about a subject show nothing unusual. Such subjects are printed last."""
    labels = {fact.label for answer in answers for fact in answer.facts if fact.is_outcome}
    return labels <= {Word.CLEAR, Word.WRITTEN}


def _answer_absent(
    copies: Sequence[CopyTables], subject: str, mentions: Mentions
) -> list[SubjectAnswer]:
    is_group = subject in mentions.groups
    ids = (
        writer.transactional_id for writer in mentions.transactional_ids if str(writer) == subject
    )
    name = subject if is_group else next(ids, None)
    if name is None or copies[0].is_redacted:
        return []
    answer = SubjectAnswer().add(answer_absent(copies[0], name, is_group=is_group))
    return [answer] if answer else []


def _add_findings(copy: CopyTables, answers: Mapping[str, list[SubjectAnswer]]) -> None:
    """Names the findings about each subject that no answer names yet, and leads to their details."""
    cited = {
        fact.finding_id
        for subject_answers in answers.values()
        for answer in subject_answers
        for fact in answer.facts
    }
    for subject in filter(answers.get, answers):
        answer = answers[subject][0]
        exact, related = questions.match_findings(copy.findings, subject)
        findings = [finding for finding in exact + related if finding.finding_id not in cited]
        answer.add(cite_finding("Finding", finding) for finding in findings[:MAX_NAMED])
        cited.update(finding.finding_id for finding in findings)
        asked = {step.question for step in answer.steps}
        answer.add(
            questions.advise_on_finding(id_)
            for fact in answer.facts
            if (id_ := fact.finding_id) and id_[:12] not in asked
        )
        if findings[MAX_NAMED:]:
            text = f"List all {len(exact + related):,} findings about {subject}:"
            answer.add([Step(text, question=subject, kind="list_findings")])


def _collect_clues(
    copy: CopyTables, answers: Mapping[str, list[SubjectAnswer]], mentions: Mentions
) -> Clues:
    """Collects what the logs show about the subjects of the lines with an error, or else about all subjects."""
    shown: set[str] = set()
    is_conclusive = True
    failed = mentions.failed_subjects.intersection(answers)
    for subject in failed or answers:
        place = parse_place(subject)
        writer = parse_writer(subject)
        if writer.transactional_id in copy.ids or writer.producer_id is not None:
            names, is_whole = trace_writer(copy, writer)
            shown |= names
            is_conclusive &= is_whole
        elif subject in copy.groups or (place and place.offset is not None):
            shown.update(fact.kind for answer in answers[subject][:1] for fact in answer.facts)
    return Clues(shown=frozenset(shown), is_conclusive=is_conclusive and EXPIRED not in shown)


def _list_unanswered(
    copy: CopyTables,
    mentions: Mentions,
    subjects: Sequence[str],
    answers: Mapping[str, list[SubjectAnswer]],
) -> Iterator[Part]:
    if rest := subjects[MAX_QUESTIONS:]:
        yield Fact("More", f"The text also names {join_some(rest)}. Ask for them by name.")
    if absent := [subject for subject, subject_answers in answers.items() if not subject_answers]:
        yield Fact(Word.UNKNOWN, f"The run has nothing about {', '.join(absent)}.", "not_in_run")
        yield from describe_expired(copy, copy.expired_partitions)
        if advice := mentions.advise_copy(answered=set(subjects).difference(absent)):
            yield Step(f"Include them in a new audit. {advice}", kind="copy")
    if unused := list(dict.fromkeys(mentions.unused)):
        text = (
            f"These parts of the text were not used: {join_some(unused)}. Ask for TOPIC-PARTITION@OFFSET, or for "
            "TRANSACTIONAL_ID epoch N."
        )
        yield Fact(Aside.WARNING, text, "unused")
