"""Answers of `blocked` about the transactions of `tests.detect.hang_cases`."""

import io
import json
from dataclasses import replace

from pipeline.answers.live import blocked
from pipeline.bronze.cluster.visit.pending_commits import OffsetCommit, PendingCommits
from pipeline.report.screen import make_console
from pipeline.settings.config import Config
from pipeline.wire.sidecars.visit_file import UnstableOffset, Visit
from tests.detect.hang_cases import OFFSETS, SEEN, SEEN_IN_DOUBT, START_MS

SEEN_HIDDEN = replace(SEEN_IN_DOUBT, hidden_since_ms=START_MS)
SEEN_OFFSETS = replace(SEEN, **OFFSETS)
UNSTABLE = {"unstable_offsets": (UnstableOffset("billing", "input", 0, 2, broker=1),)}
TOPIC_SCOPE = {"audit_scope": "topics"}


def ask(*seen, records=None, visit=None, **settings):
    return blocked.Blocked(
        Visit("cluster", open_transactions=seen, **visit or {}),
        {},
        Config(**settings),
        records=dict.fromkeys(seen, records) if records else {},
    )


def print_screen(answer):
    answer.print_screen(make_console(screen := io.StringIO()))
    return screen.getvalue()


def list_findings(answer):
    return json.loads(answer.format_json())["findings"]


def with_pending_commit(answer):
    commits = {50: OffsetCommit("billing", "input", 0, offset=120)}
    (seen,) = answer.visit.open_transactions
    return replace(answer, pending={seen: PendingCommits(commits, is_complete=True)})
