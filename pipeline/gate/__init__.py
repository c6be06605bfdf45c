"""Judges a run's tables: Great Expectations suites over what the run wrote, and the policy on findings."""

import os
import sys
from importlib.machinery import ModuleSpec

os.environ.setdefault("GX_ANALYTICS_ENABLED", "false")

# Great Expectations imports `pyspark.sql.connect`. That takes a main module without a file (`python -c`) for a run of
# its own doctests and ends the process with exit code 0, which would read as "passed".
_MAIN = sys.modules["__main__"]
if getattr(_MAIN, "__spec__", None) is None and not hasattr(_MAIN, "__file__"):
    _MAIN.__spec__ = ModuleSpec("__main__", None)

unused_packages: set[str] = set()
"""Great Expectations is told that these are missing, and can then never use them in this process."""
