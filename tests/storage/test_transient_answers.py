"""The answers of a store that may pass are told from those that last."""

import pytest

from pipeline.storage.failures import describe_failure


@pytest.mark.parametrize(
    "wording",
    ["status {}", "status code: {} Reason", "status code {}", "status code\n  ↳ {} Reason"],
)
def test_a_status_without_a_body(wording):
    transient = [
        status
        for status in (400, 404, 408, 409, 429, 500, 502, 503, 504)
        if describe_failure("s3://bucket/table", OSError(wording.format(status))).is_transient
    ]
    assert transient == [408, 429, 500, 502, 503, 504]
