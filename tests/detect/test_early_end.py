"""Each condition under which the steps for a producer that is gone are offered."""

from dataclasses import replace
from types import SimpleNamespace

from pipeline.detect import lso_pinned
from pipeline.detect.hangs.early_end import ONLY_IF_GONE, EarlyEnd, find_early_end
from pipeline.detect.hangs.open_transactions import Timing
from pipeline.gold.proofs.advice import recall_advice
from pipeline.model.text import format_span
from pipeline.silver.facts import Facts
from schemas.codes import TWO_PHASE_TIMEOUT_MS
from tests.answers.blocked_cases import SEEN_HIDDEN, ask, list_findings, print_screen
from tests.detect.hang_cases import (
    ACTIVE,
    ACTIVE_OWNER,
    REPLICA,
    SEEN,
    START_MS,
    TXN,
    cases,
    make_facts,
    says,
)

COMMAND = "forceTerminateTransaction --transactionalId="
OPEN = TXN._replace(**ACTIVE, after_ms=START_MS)
LONG = Timing(START_MS, 60_001)


@cases(
    "txns, timing, has_steps",
    {
        "an ordinary one": ([OPEN, OPEN], LONG, True),
        "it ends soon": ([OPEN], Timing(START_MS, 60_000), False),
        "a two-phase commit": ([OPEN], Timing(START_MS, TWO_PHASE_TIMEOUT_MS), False),
        "no start time to check": ([OPEN], Timing(-1, 60_001), False),
        "a dump": ([OPEN._replace(reason_code="end_of_text")], LONG, False),
        "a lost commit elsewhere": ([OPEN, OPEN._replace(reason_code="lost_commit")], LONG, False),
        "a hang elsewhere": ([OPEN, TXN], LONG, False),
    },
)
def test_which_transaction_can_be_ended(txns, timing, has_steps):
    assert bool(find_early_end(txns, timing, is_redacted=False)) == has_steps


def see(**owner):
    return replace(SEEN, owner=replace(ACTIVE_OWNER, timeout_ms=900_000, **owner))


FLINK = see(transactional_id="sink-0-12")
PATTERN = {"health": {"application_pattern": "(?P<application>sink).*"}}


@cases(
    "seen, age_ms, settings, has_steps",
    {
        "a long wait": (see(), 60_001, {}, True),
        "a short wait": (see(), 60_000, {}, False),
        "prepared": (see(state="PrepareCommit"), 60_001, {}, False),
        "Flink": (FLINK, 60_001, {}, False),
        "Flink with a name of its own": (FLINK, 60_001, PATTERN, False),
        "a hidden owner": (SEEN_HIDDEN, 60_001, {}, False),
        "a pseudonym": (see(), 60_001, {"redact": True}, False),
    },
)
def test_the_condition_comes_before_the_command(monkeypatch, seen, age_ms, settings, has_steps):
    now_ms = START_MS + age_ms
    answer = ask(seen, now_ms=now_ms, **settings)
    monkeypatch.setattr(Facts, "copied_logs", {0: SimpleNamespace(copied_from=0)})
    facts = make_facts(
        [OPEN],
        seen=[seen],
        settings=settings | {"copy_started_ms": now_ms},
        replicas=[REPLICA._replace(is_one_instant=True)],
    )
    (pin,) = lso_pinned.find(facts)
    assert format_span(age_ms) in pin.explanation
    stored = SimpleNamespace(
        finding=replace(pin, code=lso_pinned.CODE), lifetime=None, rule_version=4
    )
    assert not recall_advice(stored).commands
    assert answer.verdict == "passed"
    for text in (print_screen(answer), list_findings(answer)[0]["advice"], str(pin.advice)):
        before, command, _ = text.partition(COMMAND)
        assert (says(before, ONLY_IF_GONE), bool(command)) == (has_steps, has_steps)


@cases(
    "written_ms, silence_ms",
    {
        "during the transaction": (20_000, 70_000),
        "just before it began": (-5_000, 90_000),
        "the time of an old event": (-5_001, None),
        "in the future": (90_001, None),
    },
)
def test_only_a_plausible_timestamp_shows_a_silence(written_ms, silence_ms):
    text = EarlyEnd("payer", START_MS).describe_silence(START_MS + written_ms, START_MS + 90_000)
    assert format_span(silence_ms) in text if silence_ms else not text
