"""Decides whether an answer may begin with a word that people read as "healthy"."""

from collections.abc import Collection, Sequence

from pipeline.answers.answer import OLD_MARKERS, Aside, Fact, SubjectAnswer, Word

_GOOD_WORDS = (Word.CLEAR, Word.UNBLOCKED, Word.COMMITTED, Word.WRITTEN)
_WARNINGS = (
    Word.WARNING,
    Word.BLOCKED,
    Word.WAITING,
    Word.REFUSED,
    Word.LOST,
    Word.REMOVED,
    Word.SKIPPED,
    Word.UNKNOWN,
)


def settle_first_word(
    answers: Sequence[SubjectAnswer], problems: Collection[Fact] = (), *, has_fault: bool = False
) -> None:
    """Changes answers that are printed together.

    Beside a warning, a fault or a problem, CLEAR becomes UNBLOCKED. If the first answer would still begin with a
    good word, the problems move before it.

    Args:
        problems: The open problems of the subject, and a pasted error that is not understood.
        has_fault: Something else is wrong there, such as a finding about a group that reads this topic.
    """
    has_warning = any(_is_warning(fact) for answer in answers for fact in answer.facts)
    if not (problems or has_fault or has_warning):
        return
    for answer in answers:
        _withdraw_clear(answer)
    first = answers[0]
    start = _locate_first_word(first)
    if first.facts[start].label in _GOOD_WORDS:
        for answer in answers:
            answer.facts = [fact for fact in answer.facts if fact not in problems]
        first.facts[start:start] = problems


def _is_warning(fact: Fact) -> bool:
    return fact.label in (*_WARNINGS, Aside.WARNING, Aside.REMOVED) or fact.kind == OLD_MARKERS


def _locate_first_word(answer: SubjectAnswer) -> int:
    """If a run has several copies, each answer first says which one it is about."""
    return 1 if answer.facts[0].label is Aside.COPY else 0


def _withdraw_clear(answer: SubjectAnswer) -> None:
    start = _locate_first_word(answer)
    facts = answer.facts[start:]
    if facts[0].label is Word.CLEAR:  # A name can be both a topic and a group.
        facts.sort(key=lambda fact: fact.label not in _WARNINGS)
    answer.facts[start:] = [
        fact._replace(label=Word.UNBLOCKED) if fact.label is Word.CLEAR else fact for fact in facts
    ]
