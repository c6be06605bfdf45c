"""Reads the files that a connection needs: properties, secrets, key stores and tokens."""

import errno

MAX_BYTES = 4 << 20
"""A truststore with all public certificate authorities takes less than a tenth of this."""


def read_login_file(path: str) -> bytes:
    """Returns the content of a file or pipe.

    Raises:
        OSError: It cannot be read or is too large. `strerror` says why.
    """
    try:
        with open(path, "rb") as file:
            content = file.read(MAX_BYTES + 1)
    except ValueError:
        raise OSError(errno.EINVAL, "its path contains an invalid character") from None
    if len(content) > MAX_BYTES:
        raise OSError(errno.EFBIG, f"it is larger than the limit of {MAX_BYTES:,} bytes")
    return content
