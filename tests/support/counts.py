"""How many seeds a test takes."""

import os

IS_FULL = os.environ.get("AUDIT_FULL") == "1"


def choose_count(*, usual, full, variable=None):
    """Returns the count for this run. `make test-full` sets AUDIT_FULL, and a variable of the test overrides both."""
    return int(os.environ.get(variable or "", full if IS_FULL else usual))
