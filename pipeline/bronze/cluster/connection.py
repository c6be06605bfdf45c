"""Where a cluster is and how to log in to it."""

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import javaproperties

from pipeline.bronze.cluster.login.files import read_login_file
from pipeline.bronze.cluster.login.sasl import Sasl, read_sasl
from pipeline.bronze.cluster.login.tls import Tls, read_tls
from pipeline.model.errors import ConfigError, UsageError

_ADDRESS = re.compile(r"(?:\w+://)?(?:\[([0-9a-fA-F:.%\w]+)\]|([\w.-]+))(?::([0-9]{1,5}))?")
_ANY_PORT = 0
_PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_BLANKS = "".join(map(chr, range(ord(" ") + 1)))
"""What Kafka trims from a setting after it has resolved the variables (Java's `String.trim`)."""
_NOT_UTF_8 = "the file was not saved as UTF-8."
_PREFIXED_LOGIN = re.compile(
    r"(?<!\S)((?:[a-z-]+\.)+?)(?:security\.protocol|sasl\.mechanism|sasl\.jaas\.config)\b"
)
_JAAS_SECTION = re.compile(r"\bKafka(?:Client|Server)\b|\};")
_VARIABLE = re.compile(r"\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}")


class Address(NamedTuple):
    """A host and a port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True)
class Connection:
    """All that a process needs to reach a cluster. It can be pickled, and its `repr` shows no credential.

    Attributes:
        command_config: The path of client.properties, for printed commands. Tasks do not read it.
        address_map: The address to dial for an advertised one.
        ignored_login: Why client.properties has no effect on the login, if it seems to be meant for one.
    """

    bootstrap: tuple[Address, ...]
    command_config: str | None = None
    address_map: Mapping[Address, Address] = field(default_factory=dict)
    client_id: str = "kafka-transaction-audit"
    connect_timeout_s: float = 5
    request_timeout_s: float = 30
    tls: Tls | None = None
    sasl: Sasl | None = None
    ignored_login: str = ""

    @property
    def bootstrap_server(self) -> str:
        """The value of --bootstrap-server."""
        return ",".join(map(str, self.bootstrap))

    def map_address(self, advertised: Address) -> Address:
        """Returns the address to dial."""
        any_port = Address(advertised.host, _ANY_PORT)
        target = self.address_map.get(advertised) or self.address_map.get(any_port, advertised)
        return Address(target.host, target.port or advertised.port)


def load_connection(
    bootstrap_server: str, command_config: str | None = None, map_address: Sequence[str] = ()
) -> Connection:
    """Checks the options of the command line and reads the files that they name. It uses no network.

    Raises:
        UsageError: An address, a file or a setting is wrong.
    """
    bootstrap = tuple(
        _parse_address(text, "--bootstrap-server")
        for text in bootstrap_server.strip(", ").split(",")
    )
    for address in bootstrap:
        if address.port == _ANY_PORT:
            raise UsageError(
                f"each address in --bootstrap-server needs a port, for example {address._replace(port=9092)}"
            )
    address_map = dict(_parse_mapping(pair) for text in map_address for pair in text.split(","))
    connection = Connection(bootstrap, address_map=address_map)
    if command_config is None:
        return connection
    try:
        return _apply_properties(connection, os.path.expanduser(command_config))
    except ConfigError as error:
        raise ConfigError(f"{command_config}: {error}") from None


def _apply_properties(connection: Connection, path: str) -> Connection:
    written = _read_properties(path, "ISO-8859-1")
    properties = {
        name: _VARIABLE.sub(lambda variable: _resolve_variable(variable, written), value).strip(
            _BLANKS
        )
        for name, value in written.items()
    }
    protocol = properties.get("security.protocol", "PLAINTEXT").upper()
    if protocol not in _PROTOCOLS:
        raise ConfigError(
            f"security.protocol must be one of {', '.join(_PROTOCOLS)}, without quotes."
        )
    return replace(
        connection,
        command_config=path,
        client_id=properties.get("client.id") or connection.client_id,
        connect_timeout_s=_read_seconds(properties, "socket.connection.setup.timeout.ms")
        or connection.connect_timeout_s,
        request_timeout_s=_read_seconds(properties, "request.timeout.ms")
        or connection.request_timeout_s,
        tls=read_tls(properties) if protocol.endswith("SSL") else None,
        sasl=read_sasl(properties) if protocol.startswith("SASL") else None,
        ignored_login=_describe_ignored_login(written, path),
    )


def _describe_ignored_login(properties: Mapping[str, str], path: str) -> str:
    """Kafka ignores unknown settings, so such a file is no error. Any word of it may be a secret."""
    if not properties or "security.protocol" in properties:
        return ""
    names = " ".join(properties)
    has_login = any(name.startswith(("sasl.", "ssl.")) for name in properties)
    if prefixed := _PREFIXED_LOGIN.search(names):
        reason = f"Its names have the prefix '{prefixed[1]}'. Remove that prefix."
    elif has_login:
        return f"The settings for SASL and TLS in {path} are ignored, because it lacks security.protocol."
    elif any(
        "LoginModule" in name + value for name, value in properties.items()
    ) and _JAAS_SECTION.search(names):
        reason = (
            "It is a JAAS file. Write a properties file with security.protocol, sasl.mechanism, and the login "
            "module's entry as the value of sasl.jaas.config."
        )
    else:
        reason = "It needs lines with Kafka's own names, such as security.protocol=SASL_SSL."
    return f"{path} has no known setting for a login, so PLAINTEXT was used. {reason}"


def _read_properties(path: str, encoding: str) -> dict[str, str]:
    """Kafka reads client.properties as ISO 8859-1, but the file of a `FileConfigProvider` as UTF-8."""
    try:
        content = read_login_file(path).removeprefix(b"\xef\xbb\xbf")
        properties: dict[str, str] = javaproperties.loads(content.decode(encoding))
    except OSError as error:
        raise ConfigError(f"the file cannot be read: {error.strerror}") from None
    except UnicodeDecodeError:
        raise ConfigError(_NOT_UTF_8) from None
    except ValueError:
        raise ConfigError(
            "the file contains a \\u that is not followed by four hexadecimal digits. "
            "In a properties file, write each backslash twice."
        ) from None
    if any("\0" in name + value for name, value in properties.items()):
        # No setting would be recognised, and the connection would be PLAINTEXT.
        raise ConfigError(
            f"the file is binary or was saved as UTF-16. Save it as ASCII or {encoding}."
        )
    return properties


def _resolve_variable(variable: re.Match[str], properties: Mapping[str, str]) -> str:
    """Resolves `${provider:path:key}` with Kafka's three config providers (KIP-297)."""
    provider, path, key = variable.groups("")
    java_class = properties.get(f"config.providers.{provider}.class", "").strip(_BLANKS)
    if not java_class:
        return variable[0]
    try:
        if java_class.endswith(".EnvVarConfigProvider"):
            return os.environ[key]
        if java_class.endswith(".FileConfigProvider"):
            return _read_properties(path, "UTF-8")[key]
        if java_class.endswith(".DirectoryConfigProvider"):
            return read_login_file(os.path.join(path, key)).decode()
    except KeyError:
        cause = "its value does not exist."
    except OSError as error:
        cause = f"the file cannot be read: {error.strerror}"
    except UnicodeError:
        cause = _NOT_UTF_8
    except ConfigError as error:
        cause = str(error)
    else:
        raise ConfigError(
            f"the config provider {java_class} is not supported. Use "
            "EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider."
        )
    raise ConfigError(f"the variable {variable[0]} cannot be resolved, because {cause}")


def _read_seconds(properties: Mapping[str, str], name: str) -> float:
    text = properties.get(name, "0")
    if not re.fullmatch(r"[0-9]{1,10}", text):
        raise ConfigError(f"{name} must be a whole number of milliseconds.")
    return int(text) / 1000


def _parse_address(text: str, option: str) -> Address:
    match = _ADDRESS.fullmatch(text.strip())
    if match is None or int(match[3] or 0) > 65535:
        # The text is not repeated: it may be user:password@host.
        raise UsageError(
            f"{option} contains an invalid address. Write each address as HOST:PORT, for example kafka-1:9092"
        )
    return Address(match[1] or match[2], int(match[3] or _ANY_PORT))


def _parse_mapping(text: str) -> tuple[Address, Address]:
    advertised, separator, reachable = text.partition("=")
    if not separator:
        raise UsageError(
            "--map-address needs a value of the form ADVERTISED=REACHABLE, "
            "for example kafka-1:9092=localhost:19092"
        )
    return _parse_address(advertised, "--map-address"), _parse_address(reachable, "--map-address")
