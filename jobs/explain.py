"""`explain NAME` prints a page about a detector, a known defect, a client's error or a symptom, or of the manual."""

import re
import textwrap

from pipeline.answers.errors import client_errors, defects
from pipeline.answers.errors.symptoms import (
    SYMPTOMS,
    Symptom,
    find_symptom,
    is_log_line,
    list_closest,
)
from pipeline.answers.errors.unknown_errors import advise_record_check
from pipeline.answers.paste.events import Paste, read_paste
from pipeline.answers.texts.mentions import find_mentions
from pipeline.answers.texts.pasted import describe_pasted
from pipeline.gold.registry.pages import CLASSES, PAGES
from pipeline.model.errors import UsageError
from pipeline.model.finding import format_certainty
from pipeline.model.installation import LAUNCHER
from pipeline.model.manual import find_page, list_pages
from pipeline.model.text import sanitise, suggest_nearest
from pipeline.replay.known_defects import read_defects

WIDTH = 80
TERMS = {
    "new": "The status of a finding that this run found for the first time.",
    "open": 'The status of a finding that an earlier run found too. Reports print it as "seen before". It '
    "does not mean that a transaction is open.",
    "resolved": "The status of a finding whose fault has ended well, as this run shows.",
    "ended": "The status of a finding that has ended without a known repair, for example because its topic was "
    "deleted. The column end_reason says why.",
    "not_seen": "The status of a finding that an earlier run found, and that this run could not check. The fault "
    "may still exist.",
    "suppressed": "The status of a finding that you have accepted in a suppression. It does not fail the run.",
    "superseded": "The outcome of a transactional offset commit that never took effect, because a later commit or "
    "a deletion replaced it first.",
    "proven": "The certainty of a finding whose fault the logs prove.",
    "unproven": "Any certainty below proven. By default, such a finding does not fail the run. "
    "`show` with its id prints what it assumes, and how to settle that.",
    "proven_if_complete": "A dump text or an export shows the fault, but may lack what would refute it.",
    "consistent_with": "The logs match a fault, but other causes would fit too. "
    'Reports print it as "unproven".',
    "suspicion": "The finding depends on clocks, or on an assumption about what a client did.",
}
"""Values that reports and tables print, with their meanings as in the glossary."""
_MAX_NAME_WORDS = 2
"""A longer text is no mistyped name."""
LINK = re.compile(r"\[([^\[\]]+)\]\(\S+?\)")
_PAGE_ADDRESS = re.compile(r"[\w./-]{1,200}\.md(#[\w-]*)?|(docs|\.\./examples)/[\w./-]{0,200}")
"""A tool such as kafka-transactions.sh is no page, so an example needs its folder."""
_FINDING_ID = re.compile(r"[0-9a-f]{8,64}")
_ITEM = re.compile(r"\n(?=\* |\d\. )")


def run(name: str | None) -> int:
    """Prints the page for a name, or without a name the list of detectors.

    The name is a detector, a class, `detector/class`, a key of `TERMS`, a known defect, a symptom, an exception, or the
    address of a page of the manual. An exception may stand alone or in a line of an application's log.
    """
    if name is None:
        _list_detectors()
        return 0
    if _PAGE_ADDRESS.fullmatch(name.strip()):
        _print_manual_page(name.strip().removesuffix("."))
        return 0
    word, _, label = name.strip().lower().partition("/")
    if word not in PAGES:
        label = word
    if _explain_own_name(name, word, label) or _explain_kafka_text(name) or _explain_symptom(name):
        return 0
    quoted = sanitise(name[:WIDTH])
    if len(name) > WIDTH:
        quoted += "..."
    if _FINDING_ID.fullmatch(name.strip()):
        raise UsageError(
            f"'{quoted}' looks like the id of a finding. To see that finding, run show {quoted}"
        )
    is_exception = name.strip().endswith(("Exception", "Error"))
    if is_exception or is_log_line(name) or len(name.split()) > _MAX_NAME_WORDS:
        check = advise_record_check()
        raise UsageError(
            f"'{quoted}' is no known error or symptom. That does not mean that it is harmless. If it is from a log, "
            "add its stack trace and the errors before it. Run explain without a name to see all symptoms. "
            f"{check.text} {check.command}"
        )
    raise UsageError(f"no detector or class '{quoted}'{_suggest_name(word, label)}")


def _print_manual_page(address: str) -> None:
    """Prints a page or one of its sections, or the file of an example as it is."""
    # It imports Rich, which the other answers need not wait for.
    from pipeline.report.manual_page import render_manual_page, select_section

    page = find_page(address)
    if page is None:
        hint = suggest_nearest(address, [f"docs/{name}" for name in list_pages()])
        raise UsageError(
            f"the manual has no page '{sanitise(address)}'{hint}. Run explain docs/index.md to see its contents"
        )
    text = page.read_text(encoding="utf-8")
    if page.suffix == ".md":
        text = render_manual_page(select_section(text, address.partition("#")[2]), WIDTH)
    print(text)
    print(f"\nThis page is the file {sanitise(str(page))}")


def _explain_own_name(name: str, word: str, label: str) -> bool:
    """Prints the page of a detector, a class or a term. Returns whether there is one."""
    codes = [word] if word in PAGES else list(PAGES)
    classes = [(code, entry) for code in codes for entry in CLASSES[code] if entry.name == label]
    if word in PAGES and not label:
        _print_page(PAGES[word])
    elif classes:
        for code, entry in classes:
            certainty = format_certainty(entry.certainty)
            _print_page(
                f"{code}/{label} ({entry.format_severities()}; {certainty}): {entry.meaning}"
            )
            _print_page(PAGES[code])
        if symptom := find_symptom(name):
            _print_page(f"If you meant the symptom, run `explain {symptom.name}`.")
    elif word in TERMS:
        _print_page(f"{word}: {TERMS[word]}")
    else:
        return False
    return True


def _explain_kafka_text(name: str) -> bool:
    """Explains an error, a known defect or the output of a tool. Returns whether the text is any of these."""
    paste = read_paste(name)
    if errors := client_errors.find_errors(paste):
        _print_errors(errors, paste)
        _print_defects(paste)
    elif defects.find_named(paste) or defects.find_logged(paste):
        _print_defects(paste)
    elif ticket := defects.parse_ticket(paste):
        raise UsageError(
            f"{ticket} is not in the audit's list of known defects. Run explain without a name to see that list"
        )
    elif answer := describe_pasted(paste):
        # These import rich, which is slow.
        from pipeline.answers.answer_text import print_answer
        from pipeline.report.screen import make_console

        print_answer(make_console(), answer, str)
    else:
        return False
    return True


def _explain_symptom(name: str) -> bool:
    """Prints a symptom, or those that are closest to a sentence. Returns whether there are any."""
    if symptom := find_symptom(name):
        _print_symptom(symptom)
        others = [other.name for other in list_closest(name) if other != symptom]
        if others and name != symptom.name:
            print()
            _print_wrapped(f"If you meant something else, run explain for: {', '.join(others)}.")
    elif closest := list_closest(name) if " " in name.strip() else []:
        _print_closest(
            "This text is no known error, and does not clearly describe one symptom. These symptoms are the "
            "closest, but perhaps none of them is yours:",
            closest,
        )
        _print_page("Run `explain` without a name to see all symptoms.")
        check = advise_record_check()
        _print_wrapped(check.text)
        print(f"    {check.command}")
    else:
        return False
    return True


def _print_errors(errors: list[client_errors.ClientError], paste: Paste) -> None:
    text = paste.text
    for error in errors:
        _print_page(client_errors.render_page(error, text))
    if (symptom := find_symptom(text)) and text not in errors[0].names:
        _print_closest("The text may also describe this symptom:", [symptom])
    _print_page(client_errors.render_next_commands(errors[0].family))
    if advice := find_mentions(paste).advise_copy():
        lead = "If you cannot reach the cluster, a copy needs only a few directories."
        _print_page(sanitise(f"{lead} {advice}"))


def _print_defects(paste: Paste) -> None:
    named = defects.find_named(paste)
    for defect in named:
        _print_page(defects.render_page(defect))
    for defect in defects.find_logged(paste):
        if defect not in named:
            _print_page(f"The defect {defect.id} can cause this line. {defects.LINE_IS_NO_PROOF}")
            _print_page(defects.render_page(defect))


def _print_closest(lead: str, symptoms: list[Symptom]) -> None:
    _print_page(lead)
    for symptom in symptoms:
        _print_wrapped(f"* {symptom.name.capitalize()}: {symptom.meaning}", 2)
        print(f"    {LAUNCHER} explain {symptom.name}\n")


def _print_symptom(symptom: Symptom) -> None:
    _print_page(f"{symptom.name.capitalize()}: {symptom.meaning}")
    _print_page(client_errors.render_causes(symptom.causes))
    print("These steps narrow down the cause. The logs may leave several causes open.")
    for number, step in enumerate(symptom.steps, 1):
        _print_wrapped(f"{number}. {step.text}", 3)
        print(f"     {step.command}")


def _suggest_name(word: str, label: str) -> str:
    """Suggests a class of that detector, a guide or a detector with that word in its name, or a similar name."""
    if word in PAGES:
        return suggest_nearest(label, [entry.name for entry in CLASSES[word]])
    if f"guides/{word}.md" in list_pages():
        return f". To read the guide of that name, run explain docs/guides/{word}.md"
    codes = [code for code in PAGES if word and word in code]
    names = [*PAGES, *(entry.name for classes in CLASSES.values() for entry in classes)]
    hint = f" (did you mean {codes[0]!r}?)" if codes else suggest_nearest(word, names)
    symptoms = ", ".join(symptom.name for symptom in list_closest(word) or SYMPTOMS)
    return f"{hint}. It is no known error either. Try one of these symptoms: {symptoms}"


def _list_detectors() -> None:
    indent = max(map(len, PAGES)) + 2
    for code, page in PAGES.items():
        _print_wrapped(f"{code:{indent}}{get_first_sentence(page)}", indent)
    print()
    _print_page(
        "`explain` accepts:\n"
        "* A detector from the list above, or a class of its findings.\n"
        f"* One of these words from the reports: {', '.join(TERMS)}.\n"
        "* A client's exception, as in `explain ProducerFencedException`, or a whole line from a log. It then "
        "says what the error means for your records.\n"
        f"* A known defect, or a line that it makes a broker log. The defects are: {', '.join(read_defects())}.\n"
        "* A page of the manual, as in `explain docs/guides/abort.md`. `explain docs/index.md` lists the pages.\n"
        "* A symptom. It then lists the possible causes, and the commands that narrow them down. The symptoms "
        f"are: {', '.join(symptom.name for symptom in SYMPTOMS)}."
    )


def get_first_sentence(page: str) -> str:
    """Returns the first sentence of a detector's page, which says what it finds."""
    return " ".join(page.split("\n\n")[0].split()).partition(": ")[2].rstrip(".")


def _print_page(page: str) -> None:
    for paragraph in LINK.sub(r"\1", page).split("\n\n"):
        first, *items = _ITEM.split(paragraph)
        _print_wrapped(first)
        for item in items:
            _print_wrapped(item.replace("\n  ", " "), item.index(" ") + 1)
        print()


def _print_wrapped(text: str, indent: int = 0) -> None:
    wrapper = textwrap.TextWrapper(WIDTH, break_on_hyphens=False, break_long_words=False)
    wrapper.subsequent_indent = " " * indent
    print(wrapper.fill(text))
