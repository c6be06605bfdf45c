"""One broker with TLS, SASL and ACLs, and the stores and client.properties that fit it."""

import datetime
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import jks
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    pkcs12,
)
from kafka.protocol.admin import CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest

from tests.lab.broker import HOST, Broker, Cluster, find_free_port
from tests.lab.lab import Lab, wait_until
from tests.lab.program import run_tool, write_properties
from tests.lab.raw import check

PASSWORD = "planted-Secret-4711"
KEY_PASSWORD = PASSWORD + "-of-the-key"
USERS = [f"user{number}" for number in range(40)]
"""They log in with PLAIN and have no permissions. `admin` has all, and logs in with every mechanism."""
_MODULES = "org.apache.kafka.common.security."
PLAIN_MODULE = _MODULES + "plain.PlainLoginModule required"
SCRAM_MODULE = _MODULES + "scram.ScramLoginModule required"
OAUTH_MODULE = _MODULES + "oauthbearer.OAuthBearerLoginModule required"
_LISTENERS = {"SSL": "SSL", "SASL_SSL": "SASL_SSL", "SASL": "SASL_PLAINTEXT", "HIDDEN": "PLAINTEXT"}
_RESOURCES = {"topic": 2, "group": 3, "cluster": 4, "id": 5}
_OPERATIONS = {
    "Read": 3,
    "Write": 4,
    "Alter": 7,
    "Describe": 8,
    "ClusterAction": 9,
    "DescribeConfigs": 10,
}
_ANY_RULE = (1, None, 1, None, None, 1, 1)
SESSION_MS = 3000


def write_stores(folder: Path, name: str, *, is_authority: bool = False) -> None:
    """Writes a self-signed identity as NAME.pem, .p12 and .jks, and its certificate as NAME-trust.*."""
    key = rsa.generate_private_key(65537, 2048)
    subject = x509.Name.from_rfc4514_string(f"CN={name}")
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(
        subject, subject, key.public_key(), 1, now - day, now + day
    ).add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(HOST))]), False)
    if is_authority:
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), True)
    certificate = builder.sign(key, hashes.SHA256())
    pem, der = certificate.public_bytes(Encoding.PEM), certificate.public_bytes(Encoding.DER)
    lock, key_lock = (BestAvailableEncryption(text.encode()) for text in (PASSWORD, KEY_PASSWORD))
    entry = jks.PrivateKeyEntry.new(
        name, [der], key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    )
    entry.encrypt(KEY_PASSWORD)
    trusted = [pkcs12.PKCS12Certificate(certificate, b"ca")]
    files = {
        ".key": key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()),
        ".pem": key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, key_lock) + pem,
        ".p12": pkcs12.serialize_key_and_certificates(b"key", key, certificate, None, lock),
        ".jks": jks.KeyStore.new("jks", [entry]).saves(PASSWORD),
        "-trust.pem": pem,
        "-trust.p12": pkcs12.serialize_java_truststore(trusted, lock),
        "-trust.jks": jks.KeyStore.new("jks", [jks.TrustedCertEntry.new("ca", der)]).saves(
            PASSWORD
        ),
    }
    for suffix, data in files.items():
        (folder / f"{name}{suffix}").write_bytes(data)


class _SecuredBroker(Broker):
    def __init__(self, cluster: Cluster, closed_port: int) -> None:
        super().__init__(cluster, 1)
        self.ports = {name: find_free_port() for name in _LISTENERS}
        self._advertised = self.ports | {"HIDDEN": closed_port}

    def format(self) -> None:
        file = write_properties(self._properties, self._build_settings())
        command = ["format", "-t", self.cluster.cluster_id, "-c", file]
        for bits in (256, 512):
            command += ["--add-scram", f"SCRAM-SHA-{bits}=[name=admin,password={PASSWORD}]"]
        run_tool(self.jars, "kafka.tools.StorageTool", command)

    def _build_settings(self) -> Mapping[str, Any]:
        settings = dict(super()._build_settings())
        for name, protocol in _LISTENERS.items():
            settings["listener.security.protocol.map"] += f",{name}:{protocol}"
            settings["listeners"] += f",{name}://{HOST}:{self.ports[name]}"
            settings["advertised.listeners"] += f",{name}://{HOST}:{self._advertised[name]}"
        users = " ".join(f'user_{user}="{PASSWORD}"' for user in ("admin", *USERS))
        modules = {
            "plain": f"{PLAIN_MODULE} {users};",
            "scram-sha-256": f"{SCRAM_MODULE};",
            "scram-sha-512": f"{SCRAM_MODULE};",
            "oauthbearer": f'{OAUTH_MODULE} unsecuredLoginStringClaim_sub="admin";',
        }
        for mechanism, module in modules.items():
            settings[f"listener.name.sasl_ssl.{mechanism}.sasl.jaas.config"] = module
        return settings | {
            "sasl.enabled.mechanisms": ",".join(modules).upper(),
            "listener.name.sasl.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.sasl.plain.sasl.jaas.config": modules["plain"],
            "listener.name.sasl.plain.connections.max.reauth.ms": SESSION_MS,
            "listener.name.ssl.ssl.client.auth": "required",
            "ssl.keystore.location": self.cluster.folder / "broker.jks",
            "ssl.keystore.password": PASSWORD,
            "ssl.key.password": KEY_PASSWORD,
            "ssl.truststore.location": self.cluster.folder / "admin-trust.p12",
            "ssl.truststore.password": PASSWORD,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS;User:admin;User:CN=admin",
        }


class SecuredLab(Lab):
    """A lab whose own plaintext connections have all permissions.

    Attributes:
        addresses: By listener. SSL needs a client certificate; HIDDEN advertises `closed_address`.
    """

    def __init__(self, cluster: Cluster, closed_port: int) -> None:
        super().__init__(cluster)
        broker = _SecuredBroker(cluster, closed_port)
        cluster.brokers = [broker]
        self.folder, self.closed_address = cluster.folder, f"{HOST}:{closed_port}"
        self.addresses = {name: f"{HOST}:{port}" for name, port in broker.ports.items()}
        self._users = iter(USERS)
        for name in ("broker", "admin", "stranger"):
            write_stores(self.folder, name)

    def build_login(
        self, mechanism: str = "SCRAM-SHA-512", user: str = "admin", password: str = PASSWORD
    ) -> dict[str, Any]:
        """Returns the properties for the listener SASL_SSL."""
        module = PLAIN_MODULE if mechanism == "PLAIN" else SCRAM_MODULE
        return {
            "security.protocol": "SASL_SSL",
            "ssl.truststore.location": self.folder / "broker-trust.jks",
            "ssl.truststore.password": PASSWORD,
            "sasl.mechanism": mechanism,
            "sasl.jaas.config": f'{module} \\\n  username="{user}" \\\n  password="{password}";',
        }

    def build_options(self, listener: str, properties: Mapping[str, Any]) -> list[str]:
        """Writes client.properties anew, and returns the options of a command line."""
        file = write_properties(self.folder / "client.properties", properties)
        return ["--bootstrap-server", self.addresses[listener], "--command-config", file]

    def create_user(self, *rules: str) -> list[str]:
        """Returns the options for a new user with some rules."""
        user = next(self._users)
        self.add_rules(user, *rules)
        return self.build_options("SASL_SSL", self.build_login("PLAIN", user))

    def add_rules(self, user: str, *rules: str, host: str = "*") -> None:
        """Adds rules such as `allow Read topic orders*` or `deny Describe id x`."""
        creations, expected_count = [], self._count_rules() + len(rules)
        for rule in rules:
            permission, operation, resource, name = rule.split()
            is_prefix = name != "*" and name.endswith("*")
            pattern = (name[:-1], 4) if is_prefix else (name, 3)
            access = (_OPERATIONS[operation], 3 if permission == "allow" else 2)
            creations.append((_RESOURCES[resource], *pattern, f"User:{user}", host, *access))
        for result in self.raw.ask(CreateAclsRequest[1](creations)).results:
            check(result.error_code)
        wait_until(lambda: self._count_rules() == expected_count)

    def remove_rules(self) -> None:
        self.raw.ask(DeleteAclsRequest[1]([_ANY_RULE]))
        wait_until(lambda: self._count_rules() == 0)

    def _count_rules(self) -> int:
        resources = self.raw.ask(DescribeAclsRequest[1](*_ANY_RULE)).resources
        return sum(len(resource.acls) for resource in resources)


@contextmanager
def run_secured(version: str, folder: Path, settings: Mapping[str, Any]) -> Iterator[SecuredLab]:
    with socket.socket() as closed:  # Bound without listening, it refuses every connection.
        closed.bind((HOST, 0))
        lab = SecuredLab(Cluster(version, folder, settings=settings), closed.getsockname()[1])
        try:
            lab.start()
            yield lab
        finally:
            lab.kill()
