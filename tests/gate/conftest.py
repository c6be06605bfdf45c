"""Most tests here judge the same small run with one change, so Great Expectations judges equal frames only once."""

import pytest

_RESULTS = {}


@pytest.fixture(autouse=True)
def share_validations(monkeypatch):
    from pipeline.gate import checkpoint

    validate = checkpoint._validate

    def validate_once(source, frame, expectation):
        key = repr(frame.to_dict("list")), repr(expectation)
        if key not in _RESULTS:
            _RESULTS[key] = validate(source, frame, expectation)
        return _RESULTS[key]

    monkeypatch.setattr(checkpoint, "_validate", validate_once)
