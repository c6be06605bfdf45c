"""Checks that no unproven finding carries a command that cannot be undone, unless a check settles the question first.

The harness passes every finding through this, so it covers the recordings, the planted faults and the simulated lives.
It looks at the commands, and not at the marks of the steps, so it also notices a mark that was forgotten.
"""

import re

from pipeline.model.assumptions import Assumption
from pipeline.model.finding import PROVEN, SUSPICION

_HARMLESS = re.compile(
    r"kafka-console-consumer\.sh |kafka-dump-log\.sh |kafka-configs\.sh |kafka-features\.sh "
    r"|kafka-[a-z-]+\.sh .* (--)?describe |.* (blocked|show|explain) "
)
"""These read, or change a setting that can be changed back. Any other command counts as irreversible."""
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
}


def is_safe(finding):
    commands = finding.advice.commands
    irreversible = [command for command in commands if not _HARMLESS.match(command)]
    if finding.certainty == PROVEN or not irreversible:
        return True
    settled = _SETTLED_BY_CHECK.get(f"{finding.code}/{finding.label}")
    if settled is None or finding.certainty == SUSPICION or not settled.issuperset(finding.assumes):
        return False
    return any(map(_CHECK.match, commands[: commands.index(irreversible[0])]))


def check_advice(findings):
    """Returns the same findings."""
    unsafe = [finding for finding in findings if not is_safe(finding)]
    assert not unsafe, [(row.code, row.label, row.assumes, row.advice.commands) for row in unsafe]
    return findings
