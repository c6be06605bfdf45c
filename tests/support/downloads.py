"""What happens to a test whose download has failed."""

import os
from typing import NoReturn

import pytest

REQUIRED = "AUDIT_REQUIRE_DOWNLOADS"


def report_failed_download(reason: str) -> NoReturn:
    """Skips the test for a user who may be offline. In CI and before a release, the test fails."""
    if os.environ.get(REQUIRED) == "1":
        pytest.fail(f"a download failed, and {REQUIRED} is set: {reason}", pytrace=False)
    pytest.skip(reason)
