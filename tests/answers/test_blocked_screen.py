"""What `blocked` prints about hangs whose history it could not read, and about many hangs."""

import io
import json
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from pipeline.answers.live.blocked import Blocked
from pipeline.bronze.cluster.login.sasl import MSK_IAM
from pipeline.model.advice import ACL_WARNING, USE_TOPIC_SCOPE
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.replay.markers.outcome import Records
from pipeline.report.scope_text import RECORDS_NOT_CHECKED
from pipeline.report.screen import make_console
from pipeline.settings.config import Config
from pipeline.wire.sidecars.visit_file import read_visit

FAULT = Path(__file__).parents[1] / "faults/blocked-aborts-a-commit/logs.tar.gz"
with tarfile.open(FAULT) as archive:
    VISIT = read_visit(archive.extractfile("logs/broker-1/visit.json").read())
(LOST,) = VISIT.open_transactions
NO_TRANSACTION = Records(
    0, 1, 1, NEVER, ALWAYS, (), (), is_history_whole=True, is_log_whole=True, skew_ms=1000
)


def print_screen(answer):
    answer.print_screen(make_console(screen := io.StringIO()))
    return screen.getvalue()


def make_hang(number, state="CompleteAbort", name=None):
    owner = replace(LOST.owner, transactional_id=name or f"payer-{number}", state=state)
    return replace(LOST, partition=number, owner=owner)


def answer_for(hangs, proven=(), config=None, **visit):
    return Blocked(
        replace(VISIT, open_transactions=tuple(hangs), **visit),
        {},
        config or Config(),
        records=dict.fromkeys(proven, NO_TRANSACTION),
        address=("host:9092", config and config.cluster.command_config),
    )


def test_the_signs_of_a_lost_commit_hold_the_abort_back():
    answer = answer_for([LOST])
    hang = json.loads(answer.format_json())["findings"][0]
    assert (hang["code"], hang["record_outcome"]) == ("hanging_transaction", "unknown")
    assert " abort --" not in answer.format_json() + print_screen(answer)


def test_proof_overrules_the_signs():
    assert " abort --topic payments " in print_screen(answer_for([LOST], proven=[LOST]))


def test_without_proof_the_abort_comes_last():
    commands = [line.split() for line in print_screen(answer_for([make_hang(0)])).splitlines()]
    tools = [words[0] + " " + words[3] for words in commands if words and "kafka-" in words[0]]
    assert tools == [
        "kafka-console-consumer.sh --topic",
        "kafka-transactions.sh describe",
        "kafka-transactions.sh abort",
    ]


def test_many_hangs_share_their_steps_and_each_keeps_its_commands():
    hangs = [make_hang(number) for number in range(14)]
    screen = print_screen(answer_for([*hangs, make_hang(14, "CompleteCommit")], proven=hangs[:12]))
    lines = screen.splitlines()
    assert [line.split()[1] for line in lines[2:17]] == [f"payments-{n}@3" for n in range(15)]
    aborted = [int(line.split()[7]) for line in lines if " abort --topic" in line]
    saved = [int(line.split()[6]) for line in lines if "kafka-console-consumer.sh" in line]
    assert (sorted(aborted), sorted(saved)) == (list(range(14)), [12, 13, 14])
    assert len(lines) < 130
    assert max(len(line) for line in lines if ".sh " not in line) <= 80


@pytest.mark.parametrize(
    ("mechanism", "words"),
    [(None, []), ("SCRAM-SHA-256", ["ClusterAction"]), (MSK_IAM, ["mTLS"])],
)
def test_the_permission_to_abort_is_named_where_there_is_a_login(mechanism, words):
    screen = print_screen(answer_for([LOST], proven=[LOST], sasl_mechanism=mechanism))
    assert [word for word in ("ClusterAction", "mTLS") if word in screen] == words


def test_each_tool_gets_the_login_by_its_own_option():
    config = Config(cluster={"command_config": "client.properties"})
    screen = print_screen(answer_for([make_hang(0)], config=config))
    assert "consumer.sh --bootstrap-server host:9092 --consumer.config client.properties " in screen
    assert (
        "transactions.sh --bootstrap-server host:9092 --command-config client.properties " in screen
    )


def test_a_topic_that_a_deny_rule_may_hide_prevents_a_pass():
    assert answer_for([], notes=("a note",)).verdict == "passed"
    assert answer_for([], notes=("a note",), may_miss_denied_topics=True).verdict == "unknown"


def test_a_hostile_id_stays_text():
    name = "x\x1b[2J\nBlocked   $(reboot)"
    screen = print_screen(answer_for([make_hang(0, name=name), make_hang(1)]))
    assert "\x1b" not in screen
    assert [line.startswith("Blocked") for line in screen.splitlines()].count(True) == 2


def ask_about_listed(epoch, after_deadline_ms):
    owner = replace(LOST.owner, state="Ongoing", lists_partition=True, producer_epoch=epoch)
    config = Config(now_ms=owner.start_ms + owner.timeout_ms + after_deadline_ms)
    return answer_for([replace(LOST, owner=owner, producer_epoch=epoch)], config=config)


@pytest.mark.parametrize(
    ("after_deadline_ms", "verdict"), [(119_000, "passed"), (10**10, "unknown")]
)
def test_our_own_clock_proves_no_hang(after_deadline_ms, verdict):
    answer = ask_about_listed(5, after_deadline_ms)
    assert answer.verdict == verdict
    assert " abort --" not in answer.format_json() + print_screen(answer)


@pytest.mark.parametrize("after_deadline_ms", [-1_000, 10**10])
def test_the_last_epoch_is_named_whatever_the_time_is(after_deadline_ms):
    answer = ask_about_listed(32_767, after_deadline_ms)
    screen = print_screen(answer)
    assert answer.verdict == "unknown"
    assert json.loads(answer.format_json())["findings"][0]["class"] == "last_epoch"
    assert screen.index("KAFKA-20090") < screen.index(" describe ") < screen.index(" abort --")


def test_a_pass_says_in_its_first_line_that_the_records_were_not_checked():
    screen = print_screen(answer_for([]))
    assert RECORDS_NOT_CHECKED in screen.splitlines()[0]
    assert "--conf" in screen


def test_a_transaction_with_a_hidden_owner_has_an_age():
    hidden = replace(LOST, owner=None, hidden_since_ms=LOST.last_timestamp_ms)
    config = Config().model_copy(update={"now_ms": LOST.last_timestamp_ms + 77_000})
    assert "77" in print_screen(answer_for([hidden], config=config)).split()


def test_advice_that_doubts_share_is_printed_once_on_its_own_line():
    doubts = tuple(f"{name} is hidden. {USE_TOPIC_SCOPE}. {ACL_WARNING}." for name in "ab")
    answer = answer_for([], doubts=doubts)
    screen = print_screen(answer)
    assert (screen.count("MSK"), screen.count("--scope")) == (1, 1)
    assert "\nScope " in screen
    assert json.loads(answer.format_json())["could_not_judge"] == list(doubts)
