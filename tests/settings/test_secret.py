"""The key of pseudonyms comes from outside and is not shown."""

import pytest

from pipeline.model.errors import ConfigError
from pipeline.settings import secret
from pipeline.settings.config import load

LONG = "a key that is long enough"


def test_the_environment_overrides_the_file(tmp_path, monkeypatch):
    monkeypatch.delenv(secret.VARIABLE, raising=False)
    file = tmp_path / "key"
    file.write_text(f"{LONG}\n")
    assert secret.read(None) is None
    assert secret.read(str(file)) == LONG.encode()
    monkeypatch.setenv(secret.VARIABLE, f"other {LONG}")
    assert secret.read(str(file)) == f"other {LONG}".encode()
    assert secret.generate_key() != secret.generate_key()


def test_a_bad_key_is_refused_before_anything_is_read(tmp_path, monkeypatch):
    monkeypatch.setenv(secret.VARIABLE, "short-one")
    with pytest.raises(ConfigError, match=f"{secret.VARIABLE}.* 16 ") as refused:
        load(None, {"redact": True})
    assert "short-one" not in str(refused.value)
    assert not load(None, {}).redact
    monkeypatch.delenv(secret.VARIABLE)
    with pytest.raises(ConfigError, match=f"redact_key_file {tmp_path}/none"):
        load(None, {"redact": True, "redact_key_file": str(tmp_path / "none")})


def test_the_key_is_not_part_of_the_fingerprint(tmp_path):
    first, other = (tmp_path / name for name in "ab")
    for file in (first, other):
        file.write_text(LONG + file.name)
    prints = {
        load(None, {"redact": True, "redact_key_file": str(file)}).fingerprint()
        for file in (first, other)
    }
    assert len(prints) == 1
