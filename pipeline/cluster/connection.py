"""Where a cluster is and how to log in to it."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from pipeline.errors import UsageError

_ADDRESS = re.compile(r"(?:\w+://)?(?:\[([0-9a-fA-F:.%\w]+)\]|([\w.-]+))(?::([0-9]{1,5}))?")
_ANY_PORT = 0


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
    """

    bootstrap: tuple[Address, ...]
    command_config: str | None = None
    address_map: Mapping[Address, Address] = field(default_factory=dict)
    client_id: str = "kafka-transaction-audit"
    connect_timeout_s: float = 5
    request_timeout_s: float = 30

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
                f"--bootstrap-server needs a port, as in {address._replace(port=9092)}"
            )
    address_map = dict(_parse_mapping(pair) for text in map_address for pair in text.split(","))
    return Connection(bootstrap, command_config, address_map)


def _parse_address(text: str, option: str) -> Address:
    match = _ADDRESS.fullmatch(text.strip())
    if match is None or int(match[3] or 0) > 65535:
        # The text is not repeated: it may be user:password@host.
        raise UsageError(f"{option}: write each address as HOST:PORT, such as kafka-1:9092")
    return Address(match[1] or match[2], int(match[3] or _ANY_PORT))


def _parse_mapping(text: str) -> tuple[Address, Address]:
    advertised, separator, reachable = text.partition("=")
    if not separator:
        raise UsageError("--map-address takes ADVERTISED=REACHABLE: kafka-1:9092=localhost:19092")
    return _parse_address(advertised, "--map-address"), _parse_address(reachable, "--map-address")
