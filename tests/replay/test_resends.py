"""The rule for records that end an epoch and begin the next. A letter is a record, and a small one is not exact."""

import pytest

from pipeline.replay.producer.resends import find_resend
from pipeline.wire.content import RecordHash


def find(text, *, is_whole_epoch=False, min_records=1):
    """Blanks separate the epochs, and the offset of a record is its position in the text."""
    epochs = [[]]
    for offset, letter in enumerate(text):
        if letter == " ":
            epochs.append([])
        else:
            epochs[-1].append(RecordHash(offset, letter.encode(), letter.isupper()))
    *earlier, new = epochs
    return find_resend(earlier, new, is_whole_epoch=is_whole_epoch, min_records=min_records)


@pytest.mark.parametrize(
    ("text", "original_offset", "offsets"),
    [
        ("ABCD CDE", 2, [5, 6]),
        ("A A", 0, [2]),
        ("ABBC BBCD", 1, [5, 6, 7]),
        ("ABBC BCD", 2, [5, 6]),
        ("ABCD AB ABCDE", 0, [8, 9, 10, 11]),
        ("ABC BCDE CDEF", 5, [9, 10, 11]),
    ],
)
def test_a_run_that_ends_an_epoch_and_begins_the_next_is_found(text, original_offset, offsets):
    assert find(text) == (original_offset, offsets, True)


@pytest.mark.parametrize(
    "text", ["AB CD", "ABC BX", "ABC XBC", "ABCD BC", "ABC BA", "ABB BC", "AB BBC", "AA AA"]
)
def test_other_equal_records_prove_nothing(text):
    assert find(text) is None


def test_a_run_may_be_cut_short_by_the_end_of_the_new_epoch():
    assert find("ABCD BC", is_whole_epoch=True).offsets == [5, 6]
    assert find("ABCD BX", is_whole_epoch=True) is None


def test_records_that_repeat_within_an_epoch_do_not_count_for_the_minimum():
    assert find("ABC ABC", min_records=3).offsets == [4, 5, 6]
    assert find("ABBC ABBC", min_records=3) is None


def test_one_exact_record_makes_a_run_exact():
    assert find("aB aBc").is_exact
    assert not find("ab abC").is_exact
