"""How many seeds a test takes. `make reliability` runs each module that uses this one with its large counts."""

import os

IS_LARGE = os.environ.get("AUDIT_LARGE") == "1"


def choose_count(*, usual, large, variable=None):
    """Returns the count for this run. An environment variable of the test overrides both."""
    return int(os.environ.get(variable or "", large if IS_LARGE else usual))
