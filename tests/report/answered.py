"""The typed values of an answer of `show`, so that tests do not depend on its sentences."""

import re

from pipeline.answers.questions import answer
from pipeline.storage import commits


@commits.remember_listings()  # As in `show`.
def ask(copies, question):
    (result,) = answer(copies, question)
    return result


def list_codes(*answers):
    """Returns the kinds of the facts and steps, and each cause as `proven:NAME` or `open:NAME`."""
    return {
        code
        for each in answers
        for code in (*(part.kind for part in (*each.facts, *each.steps)), *list_causes(each))
    }


def list_causes(*answers):
    return {
        f"{'proven' if explanation.is_proven else 'open'}:{cause.name}"
        for each in answers
        for explanation in each.explanations
        for cause in explanation.causes
    }


def list_numbers(result, label):
    """Returns the numbers in the first fact with a label. Those in names such as `orders-0` do not count."""
    text = next(fact.text for fact in result.facts if fact.label == label)
    return [int(number) for number in re.findall(r"(?<![\w-])-?\d+\b", text.replace(",", ""))]
