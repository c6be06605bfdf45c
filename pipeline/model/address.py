"""Reads the address of an input, an output, a copy, a table, a checkpoint or a target of publishing.

As in Hadoop, a text has a scheme if it begins with a name, a colon and a slash. So `dbfs:/audits` is no local folder.
"""

import os
import re
from dataclasses import dataclass, field
from enum import Enum, auto
from urllib.parse import unquote

from pipeline.model.manual import cite_page


class Store(Enum):
    LOCAL = auto()
    S3 = auto()
    GOOGLE = auto()
    AZURE = auto()
    HDFS = auto()
    OTHER = auto()
    """The audit has no client for it. Spark may have one, for a table or a target."""


_STORES = {
    "s3": Store.S3,
    "gs": Store.GOOGLE,
    "abfs": Store.AZURE,
    "abfss": Store.AZURE,
    "hdfs": Store.HDFS,
}
_SYNONYMS = {"s3a": "s3", "s3n": "s3", "gcs": "gs", "wasb": "abfs", "wasbs": "abfss"}
_CONNECTORS = {
    "org.apache.hadoop.fs.s3a.": "hadoop-aws",
    "org.apache.hadoop.fs.azure": "hadoop-azure",
    "org.apache.hadoop.fs.adl.": "hadoop-azure-datalake",
    "org.apache.hadoop.fs.gs.": "hadoop-gcp",
    "com.google.cloud.hadoop.": "gcs-connector",
}
"""The JARs of file systems, by the start of their classes."""
_FILE = re.compile(r"file:(?://[^/]*)?(?P<path>.*)", re.IGNORECASE | re.DOTALL)
_STRAY = " \t\"'"
"""A file of variables can leave these before an address. Its scheme is then unknown, and not a local folder."""
_URI = re.compile(
    rf"(?P<scheme>[{_STRAY}]*[A-Za-z][A-Za-z0-9+.-]+):(?=/)"
    r"(?://(?P<authority>[^/?]*))?(?P<path>[^?]*)(?P<options>.*)",
    re.DOTALL,
)


@dataclass(frozen=True)
class Address:
    """The parts of an address. All but the first two may hold credentials.

    Attributes:
        scheme: As Arrow and `deltalake` spell it, such as `s3` for `s3a`. It is empty for a plain path.
        authority: The bucket or host, with all that stands before an `@`.
        options: With their question mark.
    """

    store: Store
    scheme: str
    authority: str = field(repr=False)
    path: str = field(repr=False)
    options: str = field(default="", repr=False)

    @property
    def is_remote(self) -> bool:
        return self.store is not Store.LOCAL

    def format(self) -> str:
        """Returns a local path, or a URI for Arrow and `deltalake`. Spark must get the user's own spelling instead."""
        if not self.is_remote:
            return self.path
        return f"{self.scheme}://{self.authority}{self.path}{self.options}"

    def suggest_other_scheme(self) -> str:
        """Says what to use in place of an address that the audit has no client for."""
        if self.scheme != self.scheme.lstrip(_STRAY):
            return "Remove the blanks or quotation marks around the address"
        choices = ", ".join(f"{scheme}://" for scheme in _STORES)
        advice = f"Use a folder, or an address that begins with one of {choices}"
        if self.scheme == "dbfs":
            return f"{advice}. On Databricks, use the address of the cloud storage that holds the folder"
        return advice


def parse_address(text: str) -> Address:
    """Splits a path or a URI. It refuses nothing, because what is allowed depends on the use."""
    if file := _FILE.fullmatch(text):
        return Address(Store.LOCAL, "file", "", unquote(file["path"]))
    if uri := _URI.fullmatch(text):
        spelling = uri["scheme"].lower()
        scheme = _SYNONYMS.get(spelling, spelling)
        store = _STORES.get(scheme, Store.OTHER)
        return Address(store, scheme, uri["authority"] or "", uri["path"], uri["options"])
    # Joining paths drops a leading `./`, after which `./name:/folder` would have a scheme.
    resembles_uri = ":" in text and _URI.match(f"{os.path.normpath(text)}/")
    return Address(Store.LOCAL, "", "", os.path.abspath(text) if resembles_uri else text)


def explain_missing_connector(error: str) -> str | None:
    """Says what to try if an error of Spark means that it has no file system for an address."""
    if match := re.search(r'No FileSystem for scheme:? "?([a-z0-9]+)', error):
        if parse_address(f"{match[1]}://host/").store is Store.S3:
            return f"Apache Spark reaches S3 only as s3a://, with the JARs that {cite_page('guides/cluster.md')} names"
        return f"Spark needs a connector for {match[1]}: on its class path"
    # Hadoop's default settings name the classes for some schemes, although Spark comes without them.
    if match := re.search(r"Class ([\w.]+FileSystem)(?:\$\w+)? not found", error):
        jars = (jar for start, jar in _CONNECTORS.items() if match[1].startswith(start))
        connector = next(jars, f"with the class {match[1]}")
        return f"Spark needs the connector {connector} and its dependencies on its class path"
    return None
