"""Finds the known defects that a text names or whose log lines it holds, and writes the page of a defect."""

import re

from pipeline.answers.answer import Aside, Fact, SubjectAnswer
from pipeline.answers.paste.events import Paste
from pipeline.model.advice import Step
from pipeline.model.installation import get_launcher
from pipeline.replay.known_defects import Defect, Detection, advise_upgrade, read_defects

LINE_IS_NO_PROOF = (
    "The line alone does not prove the defect, so compare the affected releases with yours."
)
_TICKET = re.compile(r"(?:kafka[-_ ]?)?(\d{4,6})", re.IGNORECASE | re.ASCII)


def parse_ticket(paste: Paste) -> str | None:
    """Returns `KAFKA-17507` for a text that is only this ticket or its number."""
    match = _TICKET.fullmatch(paste.text)
    return f"KAFKA-{match[1]}" if match else None


def find_named(paste: Paste) -> list[Defect]:
    """Returns the defects whose ids are in a text. In a longer text, `kafka-9144` may be a host, so case matters."""
    words = {parse_ticket(paste), *(part for word in paste.words for part in word.split("."))}
    return [defect for defect in read_defects().values() if words & {defect.id, *defect.other_ids}]


def find_logged(paste: Paste) -> list[Defect]:
    """Returns the defects that can make Kafka log a line of the text."""
    text = "\n".join(paste.lines).lower()
    return [
        defect
        for defect in read_defects().values()
        if any(re.search(_to_pattern(line), text) for line in defect.log_lines)
    ]


def _to_pattern(log_line: str) -> str:
    return ".{0,400}?".join(map(re.escape, log_line.lower().split("...")))


def answer_defects(paste: Paste) -> list[SubjectAnswer]:
    """Returns a short answer for each defect whose line or ticket is in a pasted text."""
    facts = {}
    # To `show`, a number alone is a producer id.
    for defect in [] if paste.text.isdigit() else find_named(paste):
        text = f"The text names {defect.cite()}. {defect.title}. The audit {describe_detection(defect)}."
        facts[defect.id] = Fact("Defect", text, "named_defect")
    for defect in find_logged(paste):
        text = f"The text has a line that {defect.cite()} can cause. {defect.title}. {LINE_IS_NO_PROOF}"
        facts[defect.id] = Fact(Aside.WARNING, text, "known_defect")
    advice = "Read what this defect does, and which findings show it:"
    return [
        SubjectAnswer(
            [fact], steps=[Step(advice, f"{get_launcher()} explain {ticket}", kind="explain")]
        )
        for ticket, fact in facts.items()
    ]


def describe_detection(defect: Defect) -> str:
    """Completes "The audit". Only a recording shows that it finds a defect."""
    if defect.audit is Detection.CANNOT_SEE:
        return "cannot see it"
    condition = " with a declaration" if defect.audit is Detection.FINDS_WITH_DECLARATION else ""
    return (
        f"finds it{condition}" if defect.reproduced else f"should find it{condition} (not tested)"
    )


def list_sections(defect: Defect) -> dict[str, str]:
    """Returns the paragraphs about a defect by their labels, for `explain` and the manual."""
    fixes = f"{defect.fixed_in}." if defect.fixed else "No fixed release is known."
    sections = {
        "Effect": defect.effect,
        "Affected": _describe_affected(defect),
        "Fixed in": " ".join(filter(None, (fixes, defect.remains, defect.fix_note))),
        "Upgrade": advise_upgrade(defect),
        "Related tickets": ", ".join(defect.other_ids),
        "Log lines": "; ".join(f"`{line}`" for line in defect.log_lines),
        "Detection": f"The audit {describe_detection(defect)}. {defect.audit_note}".rstrip(),
        "Findings that can show it": ", ".join(f"`{name}`" for name in defect.classes),
        "Reproduced": _describe_reproduction(defect),
    }
    return {label: text for label, text in sections.items() if text}


def _describe_affected(defect: Defect) -> str:
    condition = f", only with {defect.only_with}" if defect.only_with else ""
    start = "The first affected release is not known."
    if defect.introduced:
        start = f"Releases before {defect.introduced} do not have it."
    return f"{defect.component}{condition}. {start}"


def _describe_reproduction(defect: Defect) -> str:
    recording = defect.reproduced
    if recording is None:
        return f"No. {defect.not_reproduced}".rstrip()
    control = f" (but not on {recording.fixed})" if recording.fixed else ""
    sentences = [f"Yes, on {recording.affected}{control}."]
    if recording.delay:
        sentences.append(f"Byteman delayed {recording.delay}.")
    return " ".join([*sentences, recording.note]).rstrip()


def render_page(defect: Defect) -> str:
    """Returns what `explain` prints for a defect."""
    paragraphs = [f"{defect.id}: {defect.title}"]
    paragraphs += [f"{label}: {text}" for label, text in list_sections(defect).items()]
    if defect.classes:
        paragraphs.append(
            "To look for its effect, audit the cluster. Then read what the findings mean:\n"
            f"* `{get_launcher()} --bootstrap-server HOST:PORT`, or `--input COPY`\n"
            f"* `{get_launcher()} explain {defect.classes[0]}`"
        )
    return "\n\n".join(paragraphs)
