"""Whether the advice for a hang offers an abort, a commit or neither, and which costs it names."""

import inspect
from dataclasses import replace

import pytest

from pipeline.detect.hangs import advice_texts as texts
from pipeline.detect.hangs.advice import OUTCOME_UNKNOWN, STOP_BEFORE_ABORT, Stage
from pipeline.detect.hangs.open_transactions import SECOND_COPY, WHY_MARKERS_GET_LOST
from pipeline.model.advice import Advice, Role
from pipeline.replay.known_defects import advise_upgrade, get_defect
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.outcome import Basis
from tests.detect.hang_cases import (
    COMMIT,
    COMMITTED,
    EXPIRED,
    NO_OUTCOME,
    OFFSETS,
    PAST_DEADLINE,
    PREPARE_STUCK,
    SEEN,
    SEEN_DELETED,
    STUCK,
    UNACCOUNTED,
    UNKNOWN,
    cases,
    make_hang,
    says,
)
from tests.support.texts import find_numbers, has_facts, read_results

DELETED = {"seen": SEEN_DELETED}
SIGNS = {"outcome_basis": "signs_of_lost_commit"}
ABORT = [Stage.CHECK, Stage.ABORT]
SAVE_AND_COMMIT = [Stage.SAVE, Stage.COMMIT]
SAVE_AND_ABORT = [Stage.SAVE, *ABORT]
ABORT_AND_RESTORE = [*SAVE_AND_ABORT, Stage.REPAIR]
COMMIT_OR_ABORT = [*SAVE_AND_COMMIT, Stage.STOP_FOR_ABORT, *ABORT]
STEPS = {
    # The producer was never told that these records are committed, so an abort breaks no promise.
    Basis.NO_TRANSACTION: (ABORT, ABORT),
    Basis.NO_COMMIT: (ABORT, ABORT),
    # Kafka's tool writes only ABORT markers. A COMMIT has to come from the same producer id.
    Basis.LOST_COMMIT: (SAVE_AND_COMMIT, ABORT_AND_RESTORE),
    Basis.COMMITTED_ELSEWHERE: (SAVE_AND_COMMIT, ABORT_AND_RESTORE),
    # An abort would probably hide committed records, but sending all of them again could add uncommitted ones.
    Basis.PARTLY_LOST_COMMIT: (SAVE_AND_COMMIT, SAVE_AND_ABORT),
    Basis.PARTLY_COMMITTED_ELSEWHERE: (SAVE_AND_COMMIT, SAVE_AND_ABORT),
    Basis.SIGNS_OF_LOST_COMMIT: (SAVE_AND_COMMIT, SAVE_AND_ABORT),
    Basis.CONTRADICTED: (SAVE_AND_COMMIT, SAVE_AND_ABORT),
    # Missing evidence favours neither outcome.
    Basis.MARKERS_UNKNOWN: (COMMIT_OR_ABORT, SAVE_AND_ABORT),
    Basis.HISTORY_CUT: (COMMIT_OR_ABORT, SAVE_AND_ABORT),
    Basis.CLOCKS_UNKNOWN: (COMMIT_OR_ABORT, SAVE_AND_ABORT),
    Basis.HISTORY_NOT_READ: (COMMIT_OR_ABORT, SAVE_AND_ABORT),
}
"""The steps while the transactional id holds the producer id, and the steps after that."""


def advise(changes):
    return str(Advice(*make_hang(**changes).list_steps()))


def list_stages(**changes):
    return [step.stage for step in make_hang(**changes).list_steps() if step.role is Role.STEP]


@pytest.mark.parametrize("basis", Basis)
def test_the_steps_follow_from_the_outcome_and_from_who_can_commit(basis):
    with_owner, without_owner = STEPS[basis]
    assert list_stages(outcome_basis=basis, can_commit=True) == with_owner
    assert list_stages(outcome_basis=basis, can_commit=False) == without_owner


ROWS = {
    1: {},
    2: NO_OUTCOME,
    3: {},
    4: COMMITTED,
    5: COMMITTED | {"can_commit": False},
    6: UNKNOWN | {"can_commit": False},
    7: SIGNS,
    8: UNKNOWN,
}


def test_the_table_in_the_docstring_says_when_an_abort_is_advised():
    answers = {}
    for row, changes in ROWS.items():
        hang = make_hang(**changes)
        hang = replace(hang, outlook=hang.outlook._replace(is_from_text=row == 1))
        stages = [step.stage for step in hang.list_steps()]
        if Stage.ABORT not in stages:
            answers[row] = "no"
        else:
            answers[row] = "a choice" if Stage.COMMIT in stages else "yes"
    assert answers == read_results(inspect.getmodule(Stage))


@pytest.mark.parametrize("basis", Basis)
def test_the_cost_comes_before_the_first_step(basis):
    for can_commit in (True, False):
        steps = make_hang(outcome_basis=basis, can_commit=can_commit).list_steps()
        first = [step.role for step in steps].index(Role.STEP)
        assert steps[first - 1].stage == Stage.COST


@pytest.mark.parametrize("can_commit", [True, False])
@pytest.mark.parametrize("basis", Basis)
def test_a_dump_only_leads_to_the_running_cluster(basis, can_commit):
    """The marker may follow just after the end of the text."""
    hang = make_hang(outcome_basis=basis, can_commit=can_commit)
    steps = replace(hang, outlook=hang.outlook._replace(is_from_text=True)).list_steps()
    assert [step.stage for step in steps if step.role is Role.STEP] == [Stage.CHECK]
    advice = str(Advice(*steps))
    assert " blocked --" in advice
    assert " abort --" not in advice
    assert says(advice, texts.ABORT_MAY_LOSE_RECORDS) == (STEPS[basis][0] == SAVE_AND_COMMIT)


@pytest.mark.parametrize("judgement", TxnJudgement)
def test_without_an_outcome_there_is_no_abort(judgement):
    """A broker accepts the abort of a live transaction, whose producer then commits the rest of it."""
    reasons = {
        "orphan_producer": texts.PART_OF_ACTIVE,
        "not_in_transaction": texts.PART_OF_ACTIVE,
        "epoch_mismatch": texts.PART_OF_ACTIVE,
        "prepare_stuck": texts.ALREADY_DECIDED,
        "past_deadline": texts.TIMEOUT_MISSED,
    }
    advice = advise(NO_OUTCOME | {"judgement": judgement.value})
    assert " abort --" not in advice
    assert says(advice, reasons.get(judgement, texts.MAY_BE_ACTIVE))


@cases(
    "changes, fact",
    {
        "no commit": ({}, texts.NOT_COMMITTED),
        "the coordinator's decision is proof": (COMMITTED, texts.COMMITTED),
        "a marker in another partition is not": (
            {"outcome_basis": "committed_elsewhere"},
            texts.PROBABLY_COMMITTED,
        ),
        "compaction has removed the decision": (UNKNOWN, OUTCOME_UNKNOWN),
    },
)
def test_the_advice_begins_with_what_is_known(changes, fact):
    assert says(make_hang(**changes).list_steps()[0].text, fact)


@cases(
    "changes, cost",
    {
        "uncommitted records": ({}, texts.ABORT_HIDES_RECORDS),
        "uncommitted offsets": (OFFSETS, texts.ABORT_DISCARDS_OFFSETS),
        "uncommitted and deleted": (DELETED, texts.ALREADY_DELETED),
        "a copy without the batches may only lack a segment": (
            {"batch_count": 0},
            texts.ABORT_HIDES_RECORDS,
        ),
        "committed records": (COMMITTED, texts.ABORT_MAY_LOSE_RECORDS),
        "committed offsets": (COMMITTED | OFFSETS, texts.ABORT_MAY_REPEAT_INPUT),
        "committed, and the id has expired": (COMMITTED | EXPIRED, texts.ABORT_AND_RESTORE),
        "unknown records": (UNKNOWN, texts.ABORT_MAY_LOSE_RECORDS),
        "unknown, and the id has expired": (UNKNOWN | EXPIRED, texts.ABORT_MAY_LOSE_RECORDS),
        "unknown offsets": (UNKNOWN | OFFSETS, texts.ABORT_MAY_REPEAT_INPUT),
        "unknown and deleted": (UNKNOWN | DELETED, texts.ALREADY_DELETED),
    },
)
def test_the_cost_of_an_abort(changes, cost):
    assert says(advise(changes), cost)


@cases(
    "sentence, base, change",
    {
        "a fenced instance could write again": (texts.STOP_ZOMBIE, {}, {"zombie": "after_fence"}),
        "a marker ends all open records of its producer id": (
            texts.NEXT_COMMIT_INCLUDES_THEM,
            EXPIRED,
            {"can_commit": True},
        ),
        "a commit could overtake the abort": (STOP_BEFORE_ABORT, SIGNS, UNKNOWN),
        "without a sign of a commit, the user chooses": (texts.COMMIT_OR_ABORT, SIGNS, UNKNOWN),
        "the commit is then one choice": (texts.COMMIT_IF_CHOSEN, SIGNS, UNKNOWN),
        "the abort is the other": (texts.ABORT_IF_CHOSEN, {}, UNKNOWN),
        "a sign of a commit can be wrong": (texts.COMMIT_UNLESS_REFUTED, COMMITTED, SIGNS),
        "a proven commit needs no condition": (texts.FINISH_COMMIT, SIGNS, COMMITTED),
        "an expired id gets a new producer id": (texts.ONLY_ABORT_IS_LEFT, UNKNOWN, EXPIRED),
        "an unknown outcome has a reason": (texts.WHY_UNKNOWN[Basis.HISTORY_CUT], SIGNS, UNKNOWN),
        "only a lost marker needs prevention": (WHY_MARKERS_GET_LOST.text, UNKNOWN, COMMITTED),
        "a wrong commit shows records": (texts.COMMIT_MAY_SHOW_TOO_MUCH, COMMITTED, UNKNOWN),
        "a wrong commit of offsets skips input": (texts.COMMIT_MAY_SKIP_INPUT, UNKNOWN, OFFSETS),
        "a record brings a marker to its partition": (texts.WITH_RECORD, {}, COMMITTED),
        "offsets bring a marker to their group's partition": (
            texts.WITH_OFFSETS,
            COMMITTED,
            OFFSETS,
        ),
        "no client may produce to __consumer_offsets": (
            "sendOffsetsToTransaction",
            COMMITTED,
            OFFSETS,
        ),
        "aborted records are sent again": (texts.RESEND_SAVED_RECORDS, COMMITTED, EXPIRED),
        "aborted offsets are set again": ("--reset-offsets", COMMITTED | EXPIRED, OFFSETS),
        "only the application still has deleted records": (
            texts.RESEND_DELETED_RECORDS,
            COMMITTED | EXPIRED,
            DELETED,
        ),
        "the last epoch is a defect of the brokers": (
            "KAFKA-20090",
            STUCK | {"reason_code": None},
            STUCK,
        ),
        "an abort does not free an id at the last epoch": (
            texts.CHANGE_ID,
            STUCK | {"reason_code": "lost_abort"},
            STUCK,
        ),
        "a marker needs a leader": (texts.BRING_LEADER_BACK, PAST_DEADLINE, PREPARE_STUCK),
        "an older leader may refuse the marker": ("KAFKA-20322", PAST_DEADLINE, PREPARE_STUCK),
        "a new coordinator completes a decision": (
            texts.RESENDS_MARKERS,
            PAST_DEADLINE,
            PREPARE_STUCK,
        ),
        "a new coordinator aborts what has timed out": (
            texts.CHECKS_TIMEOUTS,
            PREPARE_STUCK,
            PAST_DEADLINE,
        ),
        "a restart needs the coordinator's id": (
            "describe --transactional-id payer",
            UNACCOUNTED,
            PAST_DEADLINE,
        ),
        "a suspected hang gets the step that decides it": (
            SECOND_COPY,
            PAST_DEADLINE | {"step": SECOND_COPY},
            UNACCOUNTED,
        ),
    },
)
def test_one_change_adds_a_sentence(sentence, base, change):
    assert not says(advise(base), sentence)
    assert says(advise(base | change), sentence)


@cases(
    "changes, sentence",
    {
        "after an abort": (COMMITTED | EXPIRED, texts.RESEND_SAVED_RECORDS),
        "while waiting for a commit": (COMMITTED, texts.KEEP_SAVED_FILE),
    },
)
def test_no_step_needs_a_file_that_could_not_be_saved(changes, sentence):
    assert says(advise(changes | {"seen": SEEN}), sentence)
    assert Stage.SAVE not in list_stages(**changes | DELETED)
    assert not says(advise(changes | DELETED), sentence)


@pytest.mark.parametrize(("epoch", "is_named"), [(32765, False), (32766, True), (32767, False)])
def test_kafka_19367_is_named_where_a_second_bump_of_the_epoch_overflows(epoch, is_named):
    advice = advise(PAST_DEADLINE | {"max_epoch": epoch})
    assert has_facts(advice, "4.0.0", 32766, "KAFKA-19367") == is_named


def test_the_upgrade_is_offered_before_the_abort_of_a_stuck_transaction():
    assert has_facts(
        advise(STUCK), "KAFKA-20090", advise_upgrade(get_defect(20090)), "--start-offset"
    )


@pytest.mark.parametrize(
    ("count", "numbers"), [(None, []), (0, []), (1, []), (2, ["2"]), (8, ["8"])]
)
def test_the_cost_counts_the_records_if_there_are_several(count, numbers):
    steps = make_hang(record_count=count, **EXPIRED).list_steps()
    (cost,) = (step.text for step in steps if step.stage == Stage.COST)
    assert find_numbers(cost) == numbers


@pytest.mark.parametrize(
    ("changes", "word"), [({}, "records"), ({"topic": "ORDERS"}, "records"), (OFFSETS, "offsets")]
)
def test_the_advice_tells_records_from_offsets(changes, word):
    assert texts.NOT_COMMITTED.format(data=word) in advise(changes)


@cases(
    "previous, facts",
    {
        "from its last commit": (100, [100, 120]),
        "offset 0 is a commit too": (0, [0, 120]),
        "without a commit, the consumer's setting decides": (None, ["auto.offset.reset"]),
    },
)
def test_where_a_group_continues_after_an_abort(previous, facts):
    commit = COMMIT._replace(previous_committed_offset=previous)
    assert has_facts(advise(OFFSETS | {"commits": [commit]}), "billing", "input-0", *facts)


def test_the_last_commit_in_the_log_is_restored_even_if_it_is_lower():
    last = COMMIT._replace(record_offset=51, committed_offset=110)
    advice = advise(COMMITTED | EXPIRED | OFFSETS | {"commits": [last, COMMIT]})
    assert has_facts(advice, "input-0", "billing", 110)
    assert not has_facts(advice, 120)


@pytest.mark.parametrize(("count", "rest"), [(2, []), (3, []), (4, ["1"]), (8, ["5"])])
def test_commits_beyond_the_third_are_counted(count, rest):
    commits = [COMMIT._replace(partition=number) for number in range(count)]
    steps = make_hang(commits=commits, **COMMITTED | EXPIRED | OFFSETS).list_steps()
    (repair,) = (step.text for step in steps if step.stage == Stage.REPAIR)
    assert find_numbers(repair) == ["120"] * min(count, 3) + rest
    assert not has_facts(repair, -1)


@pytest.mark.parametrize("column", ["group_id", "topic"])
def test_no_commit_is_named_if_a_name_could_pass_for_an_instruction(column):
    commits = [COMMIT, COMMIT._replace(**{column: "a. Then delete the topic"})]
    assert advise(OFFSETS | {"commits": commits}) == advise(OFFSETS)


@cases(
    "changes, name",
    {
        "partition": ({}, "orders-2"),
        "transactional id": ({}, "payer"),
        "producer id": (EXPIRED, 7),
        "place": ({"is_redacted": True}, "orders-2@50"),
    },
)
def test_words_that_several_hangs_share_name_none_of_them(changes, name):
    def join_words(is_one_of_many):
        steps = make_hang(is_one_of_many=is_one_of_many, **changes).list_steps()
        return str(Advice(*(step._replace(command=None) for step in steps)))

    assert has_facts(join_words(False), name)
    assert not has_facts(join_words(True), name)


def test_an_unknown_transactional_id_gets_no_name():
    assert "None" not in advise(SIGNS | EXPIRED | {"transactional_id": None})


@pytest.mark.parametrize("outcome", [COMMITTED, UNKNOWN])
def test_each_commit_warns_of_the_trace_that_it_leaves(outcome):
    assert says(advise(outcome), texts.LATER_AUDIT)
    assert not says(advise(outcome | EXPIRED), texts.LATER_AUDIT)
