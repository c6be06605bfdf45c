"""Ctrl-C is reported as an interrupt, whatever Spark's cancelled jobs raise."""

import signal
import threading
from pathlib import Path

import pytest

from jobs import run
from pipeline.settings.config import Config


def test_the_interrupt_is_noted_and_the_handler_put_back() -> None:
    before = signal.getsignal(signal.SIGINT)
    pressed = threading.Event()
    with pytest.raises(KeyboardInterrupt), run.note_interrupt(pressed):
        signal.raise_signal(signal.SIGINT)
    assert pressed.is_set()
    assert signal.getsignal(signal.SIGINT) is before


@pytest.mark.parametrize("is_pressed", [True, False])
def test_an_error_after_ctrl_c_is_reported_as_the_interrupt(
    is_pressed: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def cancelled(*_: object, **arguments: object) -> None:
        pressed = arguments["interrupted"]
        assert isinstance(pressed, threading.Event)
        if is_pressed:
            pressed.set()
        raise RuntimeError("Job 0 cancelled")

    monkeypatch.setattr(run, "_with_spark", cancelled)
    wanted = KeyboardInterrupt if is_pressed else run.AuditError
    with pytest.raises(wanted):
        run._audit(Config(output=str(tmp_path)), ())
