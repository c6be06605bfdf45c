"""The sanitiser: nothing that a sink could act on goes through."""

import os
import subprocess
import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pipeline.model.advice import format_option
from pipeline.model.text import format_count, plural, sanitise, suggest_nearest


def test_numbers_have_the_word_that_fits() -> None:
    assert [format_count(count, "batch", "batches") for count in (0, 1, 2, 1_000)] == [
        "0 batches", "1 batch", "2 batches", "1,000 batches",
    ]  # fmt: skip
    assert [plural(count, "id") for count in (0, 1, 2)] == ["ids", "id", "ids"]


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("payments-tx-7", "payments-tx-7"),
        ("größe 東京", "größe 東京"),
        ("a\x1b[31mb", "a\\x1b[31mb"),
        ("a\nb\tc\x7f", "a\\x0ab\\x09c\\x7f"),
        ("a\x9bb", "a\\xc2\\x9bb"),
        ("a\u202eb", "a\\xe2\\x80\\xaeb"),
        ("a\u2028b", "a\\xe2\\x80\\xa8b"),
        ("a\ud800b", "a\\xed\\xa0\\x80b"),
        ("", ""),
        ("C:\\x41", "C:\\x41"),
    ],
)
def test_escapes_unsafe_characters(text: str, shown: str) -> None:
    assert sanitise(text) == shown


@given(st.text(st.characters(codec=None)))
def test_lets_only_printable_text_through_and_is_stable(text: str) -> None:
    shown = sanitise(text)
    shown.encode("utf-8")
    assert all(
        unicodedata.category(c) not in {"Cc", "Cf", "Cs", "Co", "Cn", "Zl", "Zp"} for c in shown
    )
    assert sanitise(shown) == shown


def test_suggests_only_what_is_near() -> None:
    assert suggest_nearest("adit", ["audit", "doctor"]) == " (did you mean 'audit'?)"
    assert suggest_nearest("zzzzz", ["audit", "doctor"]) == ""


@pytest.mark.parametrize(
    "name", ["two\nlines", r"two\x0alines", "it's\ta\\b $HOME", "ü\u202eabc", "end\n", "path\udcff"]
)
def test_a_shell_passes_a_printed_name_on_unchanged(name: str) -> None:
    command = sanitise(f"printf %s {format_option('--group', name)}")
    assert subprocess.check_output(["bash", "-c", command]) == os.fsencode(f"--group{name}")


def test_a_byte_that_is_no_text_shows_its_own_value() -> None:
    assert sanitise(os.fsdecode(b"path\xff")) == r"path\xff"


def test_a_name_that_no_shell_can_pass_does_not_become_another_name() -> None:
    assert "billing" not in format_option("--group", "billing\0old")
