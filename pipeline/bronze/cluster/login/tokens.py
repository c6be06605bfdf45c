"""Gets OAuth tokens with the grant `client_credentials` (KIP-768), and keeps them in the memory of the process."""

import threading
import time
from dataclasses import dataclass, field
from http import HTTPStatus
from urllib.parse import urlsplit

from pipeline.model.attempts import grow_pauses, retry
from pipeline.model.errors import AuditError, ConfigError

LOGIN_PATIENCE_S = 15.0
"""How long a token endpoint or a broker may be too busy for a login."""
_TIMEOUT_S = 10
_USED_LIFETIME = 0.8
"""Kafka: `sasl.login.refresh.window.factor`."""
_BUSY = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)


class TokenUnavailable(AuditError):
    """The token endpoint is down or busy. That says nothing about the credentials."""


@dataclass(frozen=True)
class TokenRequest:
    endpoint: str = field(repr=False)
    credentials: tuple[bytes, bytes] = field(repr=False)
    scope: str
    audience: str


@dataclass(frozen=True)
class _Token:
    value: str = field(repr=False)
    renew_at: float


_tokens: dict[TokenRequest, _Token] = {}
_lock = threading.Lock()


def obtain_token(request: TokenRequest) -> str:
    """Returns the kept token, or a new one if that expires soon.

    Raises:
        ConfigError: The endpoint has refused the request.
        TokenUnavailable: It has failed for `LOGIN_PATIENCE_S`.
    """
    deadline = time.monotonic() + LOGIN_PATIENCE_S
    with _lock:
        if (kept := _tokens.get(request)) and time.monotonic() < kept.renew_at:
            return kept.value
        _tokens[request] = retry(
            lambda: _request_token(request),
            may_pass=lambda error: isinstance(error, TokenUnavailable),
            pauses_s=grow_pauses(),
            limit_s=deadline - time.monotonic(),  # The wait for the lock counts too.
        )
        return _tokens[request].value


def forget_token(request: TokenRequest) -> None:
    with _lock:
        _tokens.pop(request, None)


def _request_token(request: TokenRequest) -> _Token:
    import requests  # Slow to import, and few need it.

    from pipeline.bronze.cluster.login import https

    name = f"the OAuth token endpoint at {urlsplit(request.endpoint).hostname}"
    form = {
        "grant_type": "client_credentials",
        "scope": request.scope,
        "audience": request.audience,
    }
    asked_at = time.monotonic()
    try:
        with https.open_session() as session:
            answer = session.post(
                request.endpoint,
                data={parameter: value for parameter, value in form.items() if value},
                headers={"Accept": "application/json"},
                auth=request.credentials,  # type: ignore[arg-type]  # requests would send text as Latin-1
                timeout=_TIMEOUT_S,
                allow_redirects=False,
            )
    except requests.exceptions.SSLError as error:
        raise ConfigError(
            f"the TLS connection to {name} {https.describe_tls_failure(error)}."
        ) from None
    except ValueError as error:
        raise ConfigError(
            f"sasl.oauthbearer.token.endpoint.url is not a valid address ({type(error).__name__})."
        ) from None
    except requests.RequestException as error:
        raise TokenUnavailable(f"{name} cannot be reached ({type(error).__name__})") from None
    if answer.status_code in _BUSY or answer.status_code >= HTTPStatus.INTERNAL_SERVER_ERROR:
        raise TokenUnavailable(
            f"{name} is not available (HTTP {answer.status_code}). Run the command again later."
        )
    try:
        content = answer.json()
        value = str(content["access_token"])
    except ValueError, KeyError, TypeError:
        raise ConfigError(
            f"{name} returned no token (HTTP {answer.status_code}). Check clientId, clientSecret and scope."
        ) from None
    # Some providers send the number as a text. A token with an unknown lifetime is used once.
    lifetime = str(content.get("expires_in"))
    lifetime_s = float(lifetime) if lifetime.isdecimal() else 0
    return _Token(value, asked_at + _USED_LIFETIME * lifetime_s)
