"""The key that turns names into pseudonyms. It is never shown or stored."""

import os
import secrets
from pathlib import Path

from pipeline.model.errors import ConfigError
from pipeline.model.text import sanitise

VARIABLE = "AUDIT_REDACT_KEY"
LEAST_BYTES = 16
_RANDOM_BYTES = 32


def read(file: str | None) -> bytes | None:
    """Returns the key from the environment, or else from the file, or else None.

    Raises:
        ConfigError: The file cannot be read, or the key is short enough to be guessed.
    """
    text = os.environ.get(VARIABLE)
    source = VARIABLE
    if text is None and file is not None:
        source = f"redact_key_file {sanitise(file)}"
        try:
            text = Path(file).read_text(encoding="utf-8")
        except OSError, UnicodeDecodeError:
            raise ConfigError(f"{source} does not exist, or it cannot be read as text.") from None
    if text is None:
        return None
    key = text.strip().encode()
    if len(key) < LEAST_BYTES:
        raise ConfigError(
            f"the key in {source} is too short. It needs at least "
            f"{LEAST_BYTES} characters, so that nobody can guess it."
        )
    return key


def generate_key() -> bytes:
    """Returns a random key for one run."""
    return secrets.token_bytes(_RANDOM_BYTES)
