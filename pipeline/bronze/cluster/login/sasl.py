"""Turns the `sasl.*` settings of a Java client into credentials. No message repeats a secret value."""

import base64
import json
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib.util import find_spec
from urllib.parse import quote_plus, unquote, urlsplit

from pipeline.bronze.cluster.login.files import read_login_file
from pipeline.bronze.cluster.login.tokens import TokenRequest, obtain_token
from pipeline.model.errors import ConfigError

OAUTHBEARER = "OAUTHBEARER"
MSK_IAM = "AWS_MSK_IAM"
_WITH_PASSWORD = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
_OPTION = re.compile(
    r"""(?<![\w.$-])([\w.$-]+)\s*=\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^\0- ;"']+)"""
)
_OPTION_OR_COMMENT = re.compile(rf"(?P<option>{_OPTION.pattern})|//[^\r\n]*|/\*(?s:.*?)(?:\*/|\Z)")
_MODULE = re.compile(r"[\w.$]+\s+(?:required|requisite|sufficient|optional)\s*;?", re.IGNORECASE)
_ESCAPE = re.compile(r"\\(?:(?P<octal>[0-3][0-7]{2}|[0-7]{1,2})|(?P<other>.))")
_ESCAPES = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))
_OAUTH_ALIASES = {
    "tokenEndpoint": ("sasl.oauthbearer.token.endpoint.url", "oauth.token.endpoint.uri"),
    "clientId": ("sasl.oauthbearer.client.credentials.client.id", "oauth.client.id"),
    "clientSecret": ("sasl.oauthbearer.client.credentials.client.secret", "oauth.client.secret"),
    "scope": ("sasl.oauthbearer.scope", "oauth.scope"),
}
"""Options of the login module that can also be given as a property of Kafka, or under Strimzi's name."""
_FIXED_TOKEN = "oauth.access.token"
_URLENCODE = "sasl.oauthbearer.header.urlencode"
_UNSECURED_CLAIM = "unsecuredLoginStringClaim_"
_ASSERTION_PREFIXES = ("sasl.oauthbearer.assertion.", "oauth.client.assertion")


@dataclass(frozen=True)
class Sasl:
    """A mechanism, and the options of its JAAS login module.

    Attributes:
        is_header_encoded: The client's id and secret are URL-encoded for the token endpoint (RFC 6749, 2.3.1).
    """

    mechanism: str
    options: Mapping[str, str] = field(repr=False)
    is_header_encoded: bool = False

    def select_options(self, prefix: str) -> dict[str, str]:
        """Returns the options that begin with a prefix, without it."""
        return {
            name.removeprefix(prefix): value
            for name, value in self.options.items()
            if name.startswith(prefix)
        }

    @property
    def token_request(self) -> TokenRequest | None:
        """None unless the tokens come from an endpoint."""
        endpoint = self.options.get("tokenEndpoint")
        if self.mechanism != OAUTHBEARER or not endpoint or endpoint.startswith("file:"):
            return None
        return TokenRequest(
            endpoint,
            (self._encode_credential("clientId"), self._encode_credential("clientSecret")),
            scope=self.options.get("scope", "").strip(),
            audience=self.options.get("oauth.audience", "").strip(),
        )

    def fetch_token(self) -> str:
        """Returns a token for OAUTHBEARER. Each login calls this, because a token may expire during a long fetch."""
        if request := self.token_request:
            return obtain_token(request)
        if endpoint := self.options.get("tokenEndpoint"):
            try:
                return (
                    read_login_file(unquote(urlsplit(endpoint).path))
                    .strip()
                    .decode(errors="replace")
                )
            except OSError as error:
                raise ConfigError(
                    f"the OAuth token file {endpoint} cannot be read: {error.strerror}"
                ) from None
        return self.options.get(_FIXED_TOKEN) or self._build_unsecured_token()

    def _encode_credential(self, option: str) -> bytes:
        """Kafka: `ClientCredentialsRequestFormatter`. Java's `URLEncoder` differs from Python's in `*` and `~`."""
        value = self.options[option].strip()
        if self.is_header_encoded:
            value = quote_plus(value, safe="*").replace("~", "%7E")
        return value.encode()

    def _build_unsecured_token(self) -> str:
        """Builds the unsigned token that Kafka's default handler accepts on test clusters (KIP-255)."""
        now_s = time.time_ns() // 10**9
        claims = {"iat": now_s, "exp": now_s + 3600, **self.select_options(_UNSECURED_CLAIM)}
        parts = (json.dumps(part).encode() for part in ({"alg": "none"}, claims))
        return "".join(base64.urlsafe_b64encode(part).decode().rstrip("=") + "." for part in parts)


def read_sasl(properties: Mapping[str, str]) -> Sasl:
    """Reads the mechanism and its credentials, and checks that none is missing."""
    mechanism = properties.get("sasl.mechanism", properties.get("sasl.mechanisms", "")).upper()
    options = _parse_jaas(properties.get("sasl.jaas.config", ""))
    if "IAMOAuthBearer" in properties.get("sasl.login.callback.handler.class", ""):
        mechanism = MSK_IAM  # The same listener takes both mechanisms.
    if mechanism in _WITH_PASSWORD:
        for name in ("username", "password"):
            options.setdefault(name, properties.get(f"sasl.{name}", ""))
        _require(options, "username", "password")
        if options.get("tokenauth", "").lower() == "true":
            raise ConfigError(
                "delegation tokens (tokenauth in sasl.jaas.config) are not "
                "supported. Use a user name and a password."
            )
    elif mechanism == OAUTHBEARER:
        for name, (kafka_name, strimzi_name) in _OAUTH_ALIASES.items():
            if value := properties.get(kafka_name) or options.get(strimzi_name):
                options[name] = value
        if not options.keys() & {"tokenEndpoint", _FIXED_TOKEN, f"{_UNSECURED_CLAIM}sub"}:
            raise ConfigError(
                "OAUTHBEARER needs a source of tokens. Set "
                "sasl.oauthbearer.token.endpoint.url to an https:// address or to "
                "file:PATH"
            )
        if not options.get("tokenEndpoint", "file:").startswith("file:"):
            if not options.get("clientSecret") and _uses_assertion(properties, options):
                raise ConfigError(
                    "OAuth assertions (sasl.oauthbearer.assertion.*) are not supported. Use clientId and "
                    "clientSecret, or write a token to a file and set sasl.oauthbearer.token.endpoint.url=file:PATH"
                )
            _require(options, "clientId", "clientSecret")
    elif mechanism == MSK_IAM:
        if find_spec("botocore") is None:
            raise ConfigError(
                f"{MSK_IAM} needs the package botocore, which is not installed. Install "
                "it with: pip install 'kafka-transaction-audit[msk]'"
            )
        if "awsRoleArn" in options:
            raise ConfigError(
                "the option awsRoleArn is not supported. Set role_arn in an AWS "
                "profile, and name that profile with awsProfileName."
            )
    else:
        supported = ", ".join((*_WITH_PASSWORD, OAUTHBEARER, MSK_IAM))
        raise ConfigError(f"sasl.mechanism must be one of {supported}.")
    return Sasl(mechanism, options, properties.get(_URLENCODE, "").lower() == "true")


def _uses_assertion(properties: Mapping[str, str], options: Mapping[str, str]) -> bool:
    """Whether the client would prove its identity with a signed JWT, by Kafka's settings or by Strimzi's."""
    return any(name.startswith(_ASSERTION_PREFIXES) for name in (*properties, *options))


def _require(options: Mapping[str, str], *names: str) -> None:
    if missing := [name for name in names if not options.get(name)]:
        raise ConfigError(f"sasl.jaas.config must set {' and '.join(missing)}.")


def _parse_jaas(text: str) -> dict[str, str]:
    """Returns the options of `MODULE required name="value" ...;` (Kafka: `JaasConfig`)."""
    text = _OPTION_OR_COMMENT.sub(lambda match: match["option"] or " ", text)
    if text and not _MODULE.fullmatch(_OPTION.sub("", text).strip()):
        raise ConfigError(
            'sasl.jaas.config cannot be parsed. It must have this form: MODULE required name="value" name="value";'
        )
    return {name: _unquote(value) for name, value in _OPTION.findall(text)}


def _unquote(value: str) -> str:
    if value[0] not in "\"'":
        return value
    return _ESCAPE.sub(_unescape, value[1:-1])


def _unescape(match: re.Match[str]) -> str:
    """Java: `StreamTokenizer`."""
    if match["octal"]:
        return chr(int(match["octal"], 8))
    return _ESCAPES.get(match["other"], match["other"])
