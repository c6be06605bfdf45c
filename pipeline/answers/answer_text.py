"""Prints an answer on a terminal: the facts, then the causes, then the numbered steps."""

from collections.abc import Callable, Sequence

from rich.console import Console

from pipeline.answers.answer import Explanation, SubjectAnswer
from pipeline.model.advice import Step, number_steps
from pipeline.report.screen import print_labelled, print_line, print_step

_INDENT = " " * 10


def print_answer(target: Console, answer: SubjectAnswer, ask: Callable[[str], str]) -> None:
    """`ask` makes the command for a question to `show`."""
    print_labelled(target, [(fact.label, fact.text) for fact in answer.facts])
    certain, possible = _print_causes(target, answer.explanations)
    steps = [*certain, *answer.steps, *possible]
    if len(steps) > 1:
        steps = list(number_steps(steps))
    for index, step in enumerate(steps):
        command = step.command or (step.question and ask(step.question))
        print_step(target, step._replace(command=command), _INDENT if index else f"{'Next':9} ")


def _print_causes(
    target: Console, explanations: Sequence[Explanation]
) -> tuple[list[Step], list[Step]]:
    """Returns the remedies of the proven causes, and those of the possible ones, which refer to them by a letter."""
    certain = []
    possible = []
    count = 0
    for explanation in explanations:
        effect, causes, is_proven = explanation
        if is_proven:
            print_labelled(target, [("Cause", f"Why {effect}: {explanation.summarise()}")])
            certain += [Step(cause.remedy, kind=cause.name) for cause in causes if cause.remedy]
            continue
        lead = "Possible causes:" if causes[1:] else "A possible cause:"
        ending = lead if causes else "The logs rule out the usual causes."
        print_labelled(target, [("Cause", f"It is not proven why {effect}. {ending}")])
        for cause in causes:
            letter = chr(ord("a") + count % 26) * (count // 26 + 1)
            count += 1
            print_line(target, cause.text, prefix=f"{_INDENT}({letter}) ")
            if cause.remedy:
                possible.append(Step(f"For ({letter}): {cause.remedy}", kind=cause.name))
    return certain, possible
