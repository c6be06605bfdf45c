"""Turns an error of a storage library into one line that says what to check, and holds no secret."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from enum import Enum

from pipeline.model.address import Store, parse_address
from pipeline.model.credentials import redact_message
from pipeline.model.errors import OutputConflict, StorageError
from pipeline.model.text import sanitise


class FailureCause(Enum):
    """A known error of a storage library."""

    UNTRUSTED = (
        "the certificate of the storage is not trusted. Check its host name and its dates. If a private "
        "certificate authority signed it, set SSL_CERT_FILE. The audit does not read AWS_CA_BUNDLE"
    )
    NO_BUCKET = "the bucket or container does not exist. Check its name, or create it"
    DENIED = "the storage denied access. Check the credentials and their permissions"
    THROTTLED = "the storage is throttling requests, or is unavailable. Try again later"
    SERVER_ERROR = "the storage answered with a server error. Try again later"
    TIMED_OUT = "the storage did not answer before the timeout. Check the network and the endpoint"
    UNREACHABLE = "the storage cannot be reached. Check the network and the endpoint"
    DAMAGED_LOG = "a file in _delta_log is damaged. Restore it, or use another --output"

    def explain(self, address: str) -> str:
        """Says what to check, with the variables of the address's store."""
        settings = _SETTINGS.get(self, {}).get(parse_address(address).store)
        return f"{self.value} ({settings})" if settings else self.value


TRANSIENT = (
    FailureCause.THROTTLED,
    FailureCause.SERVER_ERROR,
    FailureCause.TIMED_OUT,
    FailureCause.UNREACHABLE,
)
_ENDPOINTS = {
    Store.S3: "AWS_ENDPOINT_URL, AWS_REGION",
    Store.AZURE: "the name of the account, AZURE_STORAGE_ENDPOINT",
    Store.HDFS: "the NameNode, HADOOP_CONF_DIR",
}
_SETTINGS = {
    FailureCause.DENIED: {
        Store.S3: "AWS_ACCESS_KEY_ID, AWS_PROFILE",
        Store.GOOGLE: "GOOGLE_APPLICATION_CREDENTIALS",
        Store.AZURE: "AZURE_STORAGE_ACCOUNT_KEY, AZURE_STORAGE_SAS_TOKEN, AZURE_CLIENT_ID",
        Store.HDFS: "HADOOP_USER_NAME, or the Kerberos ticket",
    },
    FailureCause.TIMED_OUT: _ENDPOINTS,
    FailureCause.UNREACHABLE: _ENDPOINTS,
}
_STATUS = r"status(?: code(?::| ↳)?)?"
"""`deltalake` can replace each colon of a message by an arrow."""
_SIGNS = {
    FailureCause.UNTRUSTED: r"curlCode: (51|60|77)\b|invalid peer certificate|SSL peer certificate",
    FailureCause.NO_BUCKET: r"NO_SUCH_BUCKET|NoSuchBucket|ContainerNotFound"
    r"|specified (bucket|container) does not exist",
    FailureCause.DENIED: r"ACCESS_DENIED|AccessDenied|ACCESS_KEY|AccessKey|SIGNATURE_|SignatureDoes|ExpiredToken"
    r"|403 (Forbidden|Server failed to auth|This request is not auth)|PERMISSION_DENIED|UNAUTHENTICATED"
    r"|AccessControlException|\[Errno 13\].*HDFS",
    FailureCause.THROTTLED: r"SLOW_DOWN|SlowDown|THROTTLING|SERVICE_UNAVAILABLE|503 Service|ServerBusy"
    rf"|{_STATUS} (429|503)\b",
    FailureCause.SERVER_ERROR: rf"INTERNAL_FAILURE|InternalError|{_STATUS} 5\d\d\b",
    FailureCause.TIMED_OUT: rf"REQUEST_TIMEOUT|curlCode: 28|{_STATUS} 408\b",
    FailureCause.UNREACHABLE: r"NETWORK_CONNECTION|error sending request|Could(n't| not) (connect|resolve)"
    r"|Connection refused",
    FailureCause.DAMAGED_LOG: r"Kernel error: (Json error|.* at line \d+ column \d+)",
}


def find_cause(text: str) -> FailureCause | None:
    """Recognises an error of a storage library by its text."""
    return next((cause for cause, sign in _SIGNS.items() if re.search(sign, text)), None)


@contextmanager
def postpone_damage() -> Iterator[None]:
    """For reading ahead. What is damaged raises its error again when it is needed, and otherwise does no harm."""
    try:
        yield
    except (OutputConflict, StorageError) as error:
        if isinstance(error, StorageError) and error.is_transient:
            raise


def describe_failure(address: str, error: Exception) -> StorageError:
    """Returns the error to raise `from None`, because Azure's clients quote URLs with their SAS token."""
    text = " ".join(re.sub(r"\x1b\[[0-9;]*m", "", str(error)).split())
    cause = find_cause(text)
    explanation = cause.explain(address) if cause else redact_message(text)[:400]
    return StorageError(sanitise(f"{address}: {explanation}"), is_transient=cause in TRANSIENT)
