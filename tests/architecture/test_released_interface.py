"""The functions, arguments, flags, settings, columns and classes of findings that a release had still exist.

`released_interface.yaml` is what `interface.py` printed for the newest release. Never write it with newer code.
"""

from pathlib import Path

import pytest
import yaml

from tests.architecture.interface import describe_interface, list_arguments

RELEASED = Path(__file__).with_name("released_interface.yaml")


def list_removed(released, present):
    removed = [owner for owner in released if owner not in present]
    for owner, names in present.items():
        removed += [f"{owner}: {name}" for name in released.get(owner, ()) if name not in names]
    return removed


def test_no_released_name_is_gone():
    assert list_removed(yaml.safe_load(RELEASED.read_text()), describe_interface()) == []


@pytest.mark.parametrize(
    ("function", "removed"),
    [
        (lambda output=None, run_id=None, spark=None: None, []),
        (lambda output, spark=None, run_id=None: None, ["open: run_id at 1"]),
        (lambda output, run_id: None, ["open: without run_id"]),
        (lambda root, run_id=None: None, ["open: output", "open: output at 0"]),
        (None, ["open"]),
    ],
)
def test_a_change_that_breaks_a_call_is_noticed(function, removed):
    released = {"open": list(list_arguments(lambda output, run_id=None: None))}
    present = {"open": list(list_arguments(function))} if function else {}
    assert list_removed(released, present) == removed
