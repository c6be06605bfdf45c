"""Makes `deltalake` work among unrelated environment variables, and on file systems without hard links."""

import os
import re
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager

_TAKEN_FOR_S3 = re.compile(
    r"access_key_id|allow_http|allow_invalid_certificates|bucket(_name)?|checksum_algorithm|conditional_put"
    r"|(connect_)?timeout|container_(authorization|credentials)_\w+|copy_if_not_exists|default_content_type"
    r"|(default_)?region|disable_tagging|endpoint(_url(_sts)?)?|http[12]_\w+|imdsv1_fallback|metadata_endpoint"
    r"|pool_idle_timeout|pool_max_idle_per_host|proxy_(ca_certificate|excludes|url)|randomize_addresses|request_payer"
    r"|role_(arn|session_name)|s3_express|secret_access_key|server_side_encryption|(session_)?token|skip_signature"
    r"|sse_\w+|unsigned_payload|user_agent|virtual_hosted_style_request|web_identity_token_file",
    re.IGNORECASE,
)
"""The library reads these without the prefix `AWS_` (object_store: `AmazonS3ConfigKey`, `ClientConfigKey`)."""

_lock = threading.Lock()
_open_blocks = 0


@contextmanager
def hide_unrelated_variables() -> Iterator[None]:
    """Hides variables such as `TOKEN` from native code while any thread is in the block. `os.environ` keeps them."""
    global _open_blocks
    with _lock:
        _open_blocks += 1
        for name in filter(_TAKEN_FOR_S3.fullmatch, os.environ):
            os.unsetenv(name)
    try:
        yield
    finally:
        with _lock:
            _open_blocks -= 1
            if not _open_blocks:
                for name in filter(_TAKEN_FOR_S3.fullmatch, os.environ):
                    os.putenv(name, os.environ[name])


def choose_commit_options(folder: str) -> dict[str, str]:
    """Returns the options for a commit to a local folder.

    The library commits by a hard link, which fails if the version exists. Without hard links it has to rename, and only
    the lock of the output keeps writers apart.
    """
    os.makedirs(folder, exist_ok=True)
    with tempfile.NamedTemporaryFile(prefix=".probe-", dir=folder) as probe:
        try:
            os.link(probe.name, f"{probe.name}-link")
        except OSError:
            return {"MOUNT_ALLOW_UNSAFE_RENAME": "true"}
        os.unlink(f"{probe.name}-link")
    return {}
