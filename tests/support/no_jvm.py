"""Keeps JVMs out of the tests of `make test-fast`."""

import os
import tempfile
import uuid
from contextlib import contextmanager
from pathlib import Path

import pytest

_OPTIONS = "JAVA_TOOL_OPTIONS"
_LOG_PREFIX = os.path.join(tempfile.gettempdir(), "forbidden-jvm-")
_ADVICE = "this test needs a JVM: mark it `spark` or `broker`"


def is_fast(test):
    return not any(map(test.get_closest_marker, ("spark", "broker", "slow", "full")))


@contextmanager
def forbid_jvm():
    """Fails if any process below this one starts a JVM. Each JVM reads the variable, and then leaves a log."""
    log = Path(f"{_LOG_PREFIX}{uuid.uuid4()}")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(_OPTIONS, f"'-Xlog:gc:file={log}'")
        yield
    if log.exists():
        log.unlink()
        pytest.fail(_ADVICE, pytrace=False)


def check_jvm_is_allowed():
    """Call this before you use a JVM that an earlier test may have started."""
    if _LOG_PREFIX in os.environ.get(_OPTIONS, ""):
        pytest.fail(_ADVICE)
