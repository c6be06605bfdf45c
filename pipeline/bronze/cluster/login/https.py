"""Opens HTTP sessions for a token endpoint or a schema registry. They check certificates as those of brokers are.

By default, `requests` applies stricter rules, which refuse an authority that was made with a plain `openssl req`.
"""

import re
from typing import Any, override

import requests
from requests.adapters import HTTPAdapter
from urllib3 import Retry

from pipeline.bronze.cluster.login.tls import create_client_context

BUSY_STATUSES = (408, 429, 500, 502, 503, 504)
WHILE_BUSY = Retry(
    total=5,
    connect=0,
    read=False,
    other=0,
    status_forcelist=BUSY_STATUSES,
    backoff_factor=0.25,
    retry_after_max=5,
    raise_on_status=False,
)
"""Asks again for about 8 seconds, or for up to 25 if the server sends `Retry-After`."""
_OPENSSL_REASON = re.compile(r"\[SSL[^\]]*\] (.+?) \(_ssl\.c")


class _Adapter(HTTPAdapter):
    @override
    def build_connection_pool_key_attributes(
        self, request: requests.PreparedRequest, verify: Any, cert: Any = None
    ) -> Any:
        host, pool = super().build_connection_pool_key_attributes(request, verify, cert)
        return host, {**pool, "ssl_context": create_client_context()}


def open_session(retries: Retry | int = 0) -> requests.Session:
    session = requests.Session()
    session.mount("https://", _Adapter(max_retries=retries))
    session.mount("http://", HTTPAdapter(max_retries=retries))
    return session


def describe_tls_failure(error: requests.exceptions.SSLError) -> str:
    """Continues "the TLS connection to ... ". The text of the error is not quoted, because it has the address."""
    reason = _OPENSSL_REASON.search(str(error))
    return (
        f"failed ({reason[1] if reason else 'no reason given'}). If a private authority issued its certificate, set "
        "REQUESTS_CA_BUNDLE to the file with that authority's certificate"
    )
