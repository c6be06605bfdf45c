"""Turns the `ssl.*` settings of a Java client, with PEM, PKCS12 or JKS stores, into a TLS context."""

import os
import re
import secrets
import ssl
import struct
import tempfile
import textwrap
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat, pkcs12

from pipeline.bronze.cluster.login.files import read_login_file
from pipeline.model.errors import ConfigError

_JKS_MAGICS = (b"\xfe\xed\xfe\xed", b"\xce\xce\xce\xce")
_PEM_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----", re.DOTALL)
_CA_LOCATION = "ssl.ca.location"
_HASHED_NAME = re.compile(r"[0-9a-f]{8}\.[0-9]+")
"""In a folder of certificates, OpenSSL trusts only the files with such a name."""
_SOURCES = {
    "truststore": ("ssl.truststore.location", "ssl.truststore.certificates", _CA_LOCATION),
    "keystore": (
        "ssl.keystore.location",
        "ssl.keystore.key",
        "ssl.keystore.certificate.chain",
        "ssl.key.location",
        "ssl.certificate.location",
    ),
}
"""The settings that name a store's file or hold its text. The last ones are librdkafka's."""


@dataclass(frozen=True)
class Tls:
    """The contents of the stores as PEM, so that Spark's executors need no files.

    Attributes:
        trusted: The trusted certificates; None for those of the system.
        identity: The client's key, encrypted with `identity_password`, and its certificate chain.
    """

    checks_hostname: bool
    trusted: str | None = field(repr=False)
    identity: bytes | None = field(repr=False)
    identity_password: bytes = field(repr=False)

    def build_context(self) -> ssl.SSLContext:
        context = create_client_context()
        context.check_hostname = self.checks_hostname
        if self.trusted is None:
            context.load_default_certs()
        else:
            context.load_verify_locations(cadata=self.trusted)
        if self.identity is not None:
            # `ssl` takes keys only as files.
            with tempfile.NamedTemporaryFile(buffering=0) as file:
                file.write(self.identity)
                context.load_cert_chain(file.name, password=self.identity_password)
        return context


class _Store(NamedTuple):
    key: PrivateKeyTypes | None
    certificates: list[x509.Certificate]

    def encode_certificates(self) -> bytes:
        return b"".join(certificate.public_bytes(Encoding.PEM) for certificate in self.certificates)


def create_client_context() -> ssl.SSLContext:
    """Returns one that checks the chain and the host's name, and trusts no certificate yet."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # Java trusts every certificate of a truststore, not only roots.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def read_tls(properties: Mapping[str, str]) -> Tls:
    """Reads the stores. Their type is recognised by content, because Java opens PKCS12 as JKS too."""
    if properties.get(_CA_LOCATION) == "probe":  # librdkafka then uses the system's certificates.
        properties = {**properties, _CA_LOCATION: ""}
    truststore, keystore = (_read_store(properties, kind) for kind in _SOURCES)
    identity = None
    password = secrets.token_hex().encode()
    if keystore is not None:
        if keystore.key is None:
            raise ConfigError(
                "the keystore contains no private key. Check that "
                "ssl.keystore.location does not name the truststore."
            )
        encryption = serialization.BestAvailableEncryption(password)
        identity = keystore.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption)
        identity += keystore.encode_certificates()
    algorithm = properties.get("ssl.endpoint.identification.algorithm", "https")
    tls = Tls(
        checks_hostname=algorithm.lower() not in ("", "none"),
        trusted=truststore.encode_certificates().decode() if truststore else None,
        identity=identity,
        identity_password=password,
    )
    try:
        tls.build_context()
    except ssl.SSLError as error:
        raise ConfigError(f"the key and certificates cannot be used: {error.reason}") from None
    return tls


def _read_store(properties: Mapping[str, str], kind: str) -> _Store | None:
    names = [name for name in _SOURCES[kind] if properties.get(name)]
    if not names:
        return None
    data = b"".join(_read_source(name, properties[name]) for name in names)
    password = properties.get(f"ssl.{kind}.password")
    needs_key = kind == "keystore"
    key_password = (properties.get("ssl.key.password") or password or "") if needs_key else None
    try:
        if data.startswith(_JKS_MAGICS):
            store = _read_jks(data, password, key_password)
        elif b"-----BEGIN " in data:
            store = _read_pem(data, key_password)
        else:
            key, own, others = pkcs12.load_key_and_certificates(data, (password or "").encode())
            store = _Store(key, [own, *others] if own else others)
    except ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion:
        passwords = f"ssl.{kind}.password" + (" or ssl.key.password" if needs_key else "")
        raise ConfigError(
            f"the store in {names[0]} cannot be opened. Either {passwords} is wrong, "
            "or the store is not a valid PEM, PKCS12 or JKS file."
        ) from None
    if not store.certificates:
        raise ConfigError(f"the store in {names[0]} contains no certificate.")
    return store


def _read_source(name: str, value: str) -> bytes:
    if not name.endswith(".location") or "-----BEGIN " in value:
        return value.encode()
    path = os.path.expanduser(value)
    try:
        if name == _CA_LOCATION and os.path.isdir(path):
            return _read_certificate_folder(path)
        return read_login_file(path)
    except OSError as error:
        raise ConfigError(
            f"the file {value}, which {name} names, cannot be read: {error.strerror}"
        ) from None


def _read_certificate_folder(folder: str) -> bytes:
    names = sorted(filter(_HASHED_NAME.fullmatch, os.listdir(folder)))
    paths = list(filter(os.path.isfile, (os.path.join(folder, name) for name in names)))
    if not paths:
        raise ConfigError(
            f"the folder {folder}, which {_CA_LOCATION} names, has no certificate with a hashed name. Run "
            "openssl rehash on the folder, or name the file of the certificate."
        )
    return b"".join(map(read_login_file, paths))


def _read_pem(data: bytes, key_password: str | None) -> _Store:
    key = None
    certificates = []
    for label, body in _PEM_BLOCK.findall(data.decode("latin-1")):
        # In a properties file, the lines of a block are joined.
        lines = textwrap.fill("".join(body.split()), 64)
        block = f"-----BEGIN {label}-----\n{lines}\n-----END {label}-----\n".encode()
        if label == "CERTIFICATE":
            certificates.append(x509.load_pem_x509_certificate(block))
        elif label.endswith("PRIVATE KEY") and key_password is not None:
            password = key_password.encode() if label.startswith("ENCRYPTED") else None
            key = serialization.load_pem_private_key(block, password)
    return _Store(key, certificates)


def _read_jks(data: bytes, password: str | None, key_password: str | None) -> _Store:
    import jks  # Slow to import, and few need it.

    key = None
    try:
        store = jks.KeyStore.loads(data, password, try_decrypt_keys=False)
        entries = list(store.private_keys.values())
        if entries and key_password is not None:
            entries[0].decrypt(key_password)
            key = serialization.load_der_private_key(entries[0].pkey_pkcs8, None)
            encoded = [certificate for _, certificate in entries[0].cert_chain]
        else:
            encoded = [entry.cert for entry in store.certs.values()]
            encoded += [entry.cert_chain[0][1] for entry in entries]
    except (jks.KeystoreException, struct.error) as error:
        raise ValueError(type(error).__name__) from None
    return _Store(key, [x509.load_der_x509_certificate(certificate) for certificate in encoded])
