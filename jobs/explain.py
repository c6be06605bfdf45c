"""`explain NAME` prints the page of a detector or of a client's error."""

from __future__ import annotations

import textwrap

from pipeline.answers import client_errors
from pipeline.answers.mentions import find_mentions
from pipeline.answers.pasted import describe_pasted
from pipeline.detect.pages import CLASSES, PAGES
from pipeline.model.errors import UsageError
from pipeline.model.text import sanitise, suggest_nearest

WIDTH = 80


def run(name: str | None) -> int:
    """Prints the page for a name, or without a name the list of detectors.

    The name is a detector, a class, `detector/class`, or an exception, alone or in a line of an application's log.
    """
    if name is None:
        _list_detectors()
        return 0
    word, _, label = name.strip().lower().partition("/")
    codes, label = ([word], label) if word in PAGES else (list(PAGES), word)
    classes = [(code, entry) for code in codes for entry in CLASSES[code] if entry.name == label]
    if word in PAGES and not label:
        _print_page(PAGES[word])
    elif classes:
        for code, entry in classes:
            _print_page(
                f"{code}/{label} ({entry.format_severities()}; {entry.certainty}): {entry.meaning}"
            )
            _print_page(PAGES[code])
    elif errors := client_errors.find_errors(name):
        for error in errors:
            _print_page(client_errors.render_page(error))
        if advice := find_mentions(name).advise_copy():
            _print_page(sanitise(advice))
        _print_page(client_errors.FIND_OUT)
    elif lines := describe_pasted(find_mentions(name)):
        from pipeline.report import screen  # It imports rich, which is slow.

        screen.print_labelled(screen.make_console(), lines)
    else:
        raise UsageError(f"no detector or class {sanitise(name)!r}{_suggest_name(word, label)}")
    return 0


def _suggest_name(word: str, label: str) -> str:
    """Suggests a class of that detector, a detector with that word in its name, or a similar name."""
    if word in PAGES:
        return suggest_nearest(label, [entry.name for entry in CLASSES[word]])
    codes = [code for code in PAGES if word and word in code]
    names = [*PAGES, *(entry.name for classes in CLASSES.values() for entry in classes)]
    hint = f" (did you mean {codes[0]!r}?)" if codes else suggest_nearest(word, names)
    return f"{hint}; `explain` alone lists all"


def _list_detectors() -> None:
    indent = max(map(len, PAGES)) + 2
    for code, page in PAGES.items():
        _print_wrapped(f"{code:{indent}}{get_first_sentence(page)}", indent)
    print()
    _print_page(
        "`explain NAME` describes a detector or a class of its findings. It also says what a client's exception means "
        "for your records: give its name, as in `explain ProducerFencedException`, or the line from the log."
    )


def get_first_sentence(page: str) -> str:
    """Returns the first sentence of a detector's page, which says what it finds."""
    return " ".join(page.split("\n\n")[0].split()).partition(": ")[2].rstrip(".")


def _print_page(page: str) -> None:
    for paragraph in page.split("\n\n"):
        first, *items = paragraph.split("\n* ")
        _print_wrapped(first)
        for item in items:
            _print_wrapped("* " + item.replace("\n  ", " "), 2)
        print()


def _print_wrapped(text: str, indent: int = 0) -> None:
    wrapper = textwrap.TextWrapper(WIDTH, break_on_hyphens=False, break_long_words=False)
    wrapper.subsequent_indent = " " * indent
    print(wrapper.fill(text))
