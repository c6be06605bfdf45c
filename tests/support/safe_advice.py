"""Checks that no unproven finding has a step that cannot be undone, unless a check settles the question first.

The harness passes every finding through this, so it covers the recordings, the planted faults and the simulated lives.
It reads the row that would be stored. Besides the marks of the steps, it looks at their commands and their words, so
it also notices a mark that was forgotten.
"""

import re

from pipeline.model.advice import Role
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import PROVEN, SUSPICION, Finding

_HARMLESS = re.compile(
    r"kafka-console-consumer\.sh |kafka-dump-log\.sh |kafka-configs\.sh |kafka-features\.sh "
    r"|kafka-[a-z-]+\.sh .* (--)?describe |.* (blocked|show|explain) "
)
"""These read, or change a setting that can be changed back. Any other command counts as irreversible."""
_DESTROYS = re.compile(
    r"(^|[.,:] )(rebuild the replica|delete the (task|file|topic|checkpoint)|reset (it|the group)|abort the transaction"
    r"|remove (only )?the surplus|keep the newest one|wipe|truncate)\b",
    re.IGNORECASE,
)
"""An instruction that needs no command."""
_CHECK = re.compile(r"kafka-[a-z-]+\.sh .* (--)?describe |.* blocked ")
_SETTLED_BY_CHECK = {
    "hanging_transaction/last_epoch": {
        Assumption.TRANSACTION_HANGS,
        Assumption.OUTCOME_AS_ELSEWHERE,
    },
    "hanging_transaction/lost_commit": {
        Assumption.TRANSACTION_HANGS,
        Assumption.OUTCOME_AS_ELSEWHERE,
    },
    "committed_offset/no_group": set(),
    "lso_pinned/pinned": {Assumption.TEXT_REACHES_END},  # Ending an open transaction early.
    "streams_state/checkpoint_outlived_crash": {Assumption.STORE_COPY_IS_CURRENT},
}


def _is_irreversible(step):
    if step.command:
        return step.is_irreversible or not _HARMLESS.match(step.command)
    return step.is_irreversible or (step.role is Role.STEP and bool(_DESTROYS.search(step.text)))


def _is_check(step):
    """Without a command, the condition in a step can be its check."""
    return _CHECK.match(step.command) if step.command else step.settles


def is_safe(finding):
    stored = Finding.from_row(finding.to_row())
    steps = stored.advice.paragraphs
    first = next((number for number, step in enumerate(steps) if _is_irreversible(step)), None)
    if stored.certainty == PROVEN or first is None:
        return True
    settled = _SETTLED_BY_CHECK.get(f"{stored.code}/{stored.label}")
    if settled is None or stored.certainty == SUSPICION or not settled.issuperset(stored.assumes):
        return False
    return any(map(_is_check, steps[: first + 1]))


def check_advice(findings):
    """Returns the same findings."""
    unsafe = [finding for finding in findings if not is_safe(finding)]
    assert not unsafe, [(row.code, row.label, row.assumes, str(row.advice)) for row in unsafe]
    return findings
