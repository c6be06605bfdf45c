"""A broker's line about a refused batch is compared with the log of its partition."""

import pytest

from pipeline.answers.copy_tables import open_copies
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.answers.texts.refusals import Outcome
from pipeline.storage.tables.run_tables import RunTables
from tests.report.answered import list_causes, list_numbers
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, summary

CUT = {"is_complete": False}


def _ask(root, sequences, refused, end, replica):
    """The log has a batch of five records for each of the `sequences`. The refusal came after the second one."""
    rows = stored_output.tables()
    template = rows["entry"][0]
    rows["entry"] = [
        template
        | {"base_offset": 5 * number, "last_offset": 5 * number + 4, "base_sequence": sequence}
        for number, sequence in enumerate(sequences)
    ]
    rows["replica"][0] |= {
        "log_end_offset": 5 * len(sequences),
        "is_complete": True,
        "max_leader_epoch": 0,
    } | replica
    copies = open_copies(
        RunTables(stored_output.write(root, rows, summary()), RUN_ID), summary(), ()
    )
    return answer_text(
        copies,
        read_paste(
            f"Out of order sequence number for producer 7 at offset 10 in partition orders-0: {refused} "
            f"(incoming seq. number), {end} (current end sequence number)"
        ),
    )


@pytest.mark.parametrize(
    ("sequences", "refused", "replica", "numbers"),
    [((17, 22), 0, {}, [0, 16, 17]), ((3, 22), 8, CUT, [8, 21, 14])],
)
def test_an_overtaken_batch_comes_first_with_its_sequences(
    tmp_path, sequences, refused, replica, numbers
):
    answers = _ask(tmp_path, sequences, refused, 26, replica)
    assert list_numbers(answers[0], "REFUSED")[:3] == numbers
    assert list_causes(*answers) >= {f"proven:{Outcome.OVERTAKEN}"}
    assert "CLEAR" not in [fact.label for answer in answers for fact in answer.facts]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sequences", "refused", "end", "replica", "outcome", "may_be_truncated"),
    [
        ((17, 22), 0, 26, CUT, Outcome.UNKNOWN, False),
        ((17, 22), 0, 21, {}, Outcome.UNKNOWN, False),
        ((0, 5), 0, 9, {}, Outcome.OLD_RETRY, False),
        ((0, 5, 10, 15), 15, 9, {}, Outcome.STORED_LATER, False),
        ((0, 5), 15, 9, {}, Outcome.NOT_STORED, True),
    ],
    ids=["retention", "another log", "old retry", "retried", "ahead"],
)
def test_other_refusals_prove_no_overtaking(
    tmp_path, sequences, refused, end, replica, outcome, may_be_truncated
):
    answers = _ask(tmp_path, sequences, refused, end, replica)
    assert answers[0].facts[0].kind == outcome
    assert f"proven:{Outcome.OVERTAKEN}" not in list_causes(*answers)
    assert ("open:sequences_truncated" in list_causes(*answers)) == may_be_truncated


@pytest.mark.parametrize(
    ("sequences", "refused", "missing"),
    [
        ((0, 5), 12, [2, 10, 11]),
        ((0, 5), 11, [1, 10]),
        ((0, 5, 10), 20, [5, 15, 19]),
        ((0, 5, 10), 15, []),
    ],
)
def test_the_sequences_that_are_missing_before_a_refused_batch_are_named(
    tmp_path, sequences, refused, missing
):
    answers = _ask(tmp_path, sequences, refused, 9, {})
    assert list_numbers(answers[0], "REFUSED") == [7, refused, *missing]
    assert "open:wrong_sequences" in list_causes(*answers)
    assert "open:state_lost" not in list_causes(*answers)
