"""What happens to a test whose download has failed, or whose program is not installed."""

import os
import shutil
from typing import NoReturn

import pytest

REQUIRED = "AUDIT_REQUIRE_DOWNLOADS"


def report_failed_download(reason: str) -> NoReturn:
    """Skips the test for a user who may be offline. In CI and before a release, the test fails."""
    report_missing(f"a download failed: {reason}")


def find_program(*names: str) -> str:
    """Returns the path of a program that has one of these names, or calls `report_missing`."""
    for name in names:
        if path := shutil.which(name):
            return path
    report_missing(f"the test needs `{names[0]}`, which is not on PATH")


def report_missing(reason: str) -> NoReturn:
    """Skips a test that lacks something which can be installed. In CI and before a release, the test fails."""
    if os.environ.get(REQUIRED) == "1":
        pytest.fail(f"{REQUIRED} is set, and {reason}", pytrace=False)
    pytest.skip(reason)
