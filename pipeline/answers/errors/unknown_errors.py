"""Notices that a pasted text shows an error which the catalogue does not know."""

import re

from pipeline.answers.answer import Fact, SubjectAnswer, Word
from pipeline.answers.errors.client_errors import find_errors_by_event
from pipeline.answers.errors.defects import find_logged
from pipeline.answers.paste.events import Paste
from pipeline.model.advice import ANY_CLUSTER, Step
from pipeline.model.installation import get_launcher

# `ERROR`, `KeyError:`, `"level":"error"`, or librdkafka's `%3|`, but not NO_ERROR
_ERROR = re.compile(
    r"\b(?:ERROR|ERRO?|FATAL|CRITICAL|SEVERE|Traceback)\b|\w(?:Exception|Error)\b(?!=)|\bpanic:|%[0-3]\|"
    r"|(?i:\blevel\W{1,4}(?:error|fatal))"
    # `fatal:` or `err="disk full"`, but not `error=NONE`
    r"""|(?i:(?<![\w.-])(?:err|error|fatal)"?[:=]"""
    r"""(?![\s"']{0,3}(?:none|null|<?nil|false|no.?error|success|0)\b|\s?""))"""
    # The levels of klog, and a panic of Rust
    r"|(?m:^[EF]\d{4} )|\bpanicked\b"
)

# `WARN` or `recovery stuck`, but neither `error=NONE` nor the topic `failed-orders`
_TROUBLE = re.compile(
    r"(?<![\w.-])(?:warn(?:ing)?|error|exception|fail(?:ed|s|ure)|crash(?:ed|es)?|unable to|cannot|could not|has not"
    r"|timed out|stuck|stopped processing)(?![\w=-]|\.\w)",
    re.IGNORECASE,
)


def answer_unknown_error(paste: Paste, *, names_record: bool = False) -> SubjectAnswer:
    """The answer is empty without such an error.

    Words of trouble count only if the text has no known error, and does not ask about a record.
    """
    events = find_errors_by_event(paste)
    unknown = [event for event, errors in events if not errors]
    has_known_error = len(unknown) < len(events)
    patterns = [_ERROR] if has_known_error or names_record else [_ERROR, _TROUBLE]
    failures = (row for row in unknown if any(pattern.search(row.text) for pattern in patterns))
    if all(find_logged(Paste([event])) for event in failures):
        return SubjectAnswer()
    text = (
        f"The text {'also ' if has_known_error else ''}shows an error that this command does not understand. Nothing "
        "in this answer rules out that it has lost or repeated records."
    )
    return SubjectAnswer([Fact(Word.UNKNOWN, text, "unknown_error")], steps=[advise_record_check()])


def advise_record_check() -> Step:
    """Returns the step that needs no knowledge of an error."""
    return Step(
        "To check the records anyway, declare the application in a file, which the command init drafts. Then run:",
        f"{get_launcher()} {ANY_CLUSTER} --conf FILE",
        kind="check_records",
    )
