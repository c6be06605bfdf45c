"""Reads the account, the endpoint and the credentials of Azure Storage once, for both Arrow and `deltalake`.

Arrow reads no `AZURE_STORAGE_*` variable itself. Without a key or a SAS token, each library looks for an identity.
"""

import base64
import os
import re
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from pipeline.model.address import Address
from pipeline.model.errors import UsageError

FORM = "CONTAINER@ACCOUNT.dfs.core.windows.net"
_PUBLIC_CLOUD = "core.windows.net"
_CLOUDS = (_PUBLIC_CLOUD, "core.usgovcloudapi.net", "core.chinacloudapi.cn")
"""Credentials go to the host of an address only if it is in one of these."""
_DOMAINS = "|".join(map(re.escape, _CLOUDS))
_AUTHORITY = re.compile(
    rf"(?P<container>[\w-]+)(@(?P<account>\w+)\.(dfs|blob)\.(?P<cloud>{_DOMAINS}))?", re.ASCII
)
OTHER_HOST = (
    "For another host, such as that of OneLake or of a private cloud, write abfss://CONTAINER/FOLDER, and set "
    "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ENDPOINT"
)
_VARIABLES = {
    "accountname": ("AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT"),
    "accountkey": ("AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_ACCESS_KEY", "AZURE_STORAGE_KEY"),
    "sharedaccesssignature": ("AZURE_STORAGE_SAS_TOKEN", "AZURE_STORAGE_SAS_KEY"),
    "blobendpoint": ("AZURE_STORAGE_ENDPOINT",),
}
"""The variables of `deltalake` and of Azure's command line, by the part of a connection string that they replace."""


@dataclass(frozen=True)
class Account:
    """A storage account. It has a key or a SAS token or neither, and an endpoint only outside the public cloud."""

    name: str
    endpoint: str = ""
    key: str = field(default="", repr=False)
    sas_token: str = field(default="", repr=False)

    def make_arrow_options(self) -> dict[str, str]:
        options = {"account_name": self.name, "account_key": self.key}
        if self.sas_token:
            options["sas_token"] = f"?{self.sas_token}"
        if self.endpoint:
            url = urlsplit(self.endpoint)
            # Arrow puts the account before an authority that begins with a dot, and otherwise after it.
            authority = url.netloc if url.path else url.netloc.removeprefix(self.name)
            options |= {
                "blob_storage_authority": authority,
                "blob_storage_scheme": url.scheme,
                "dfs_storage_authority": authority.replace(".blob.", ".dfs.", 1),
                "dfs_storage_scheme": url.scheme,
            }
        return options

    def make_delta_options(self) -> dict[str, str]:
        options = {
            "azure_storage_account_name": self.name,
            "azure_storage_account_key": self.key,
            "azure_storage_sas_token": self.sas_token,
            "azure_storage_endpoint": self.endpoint,
            "allow_http": str(self.endpoint.startswith("http://")).lower(),
        }
        return {name: value for name, value in options.items() if value}


def find_container(address: Address) -> str | None:
    """Returns None for the forms of an address that only Arrow knows."""
    authority = _AUTHORITY.fullmatch(address.authority)
    return authority["container"] if authority else None


def find_other_cloud(address: Address) -> str | None:
    """Returns the domain of an address, unless it is that of the public cloud."""
    authority = _AUTHORITY.fullmatch(address.authority)
    return authority["cloud"] if authority and authority["cloud"] != _PUBLIC_CLOUD else None


def read_account(address: Address) -> Account:
    """Returns the account of an address. Raises `UsageError` for wrong variables, without their values."""
    settings = _read_settings()
    authority = _AUTHORITY.fullmatch(address.authority)
    assert authority is not None
    name = authority["account"] or settings.get("accountname")
    if not name:
        raise UsageError(
            f"the address names no storage account. Write it as abfss://{FORM}/FOLDER, or set "
            "AZURE_STORAGE_ACCOUNT_NAME"
        )
    if settings.get("accountname", name) != name:
        settings = {}  # The variables belong to another account.
    if cloud := find_other_cloud(address):
        settings["endpointsuffix"] = cloud
    endpoint = _choose_endpoint(name, settings)
    if key := settings.get("accountkey"):
        _check_key(key)
        return Account(name, endpoint, key=key)
    return Account(name, endpoint, sas_token=settings.get("sharedaccesssignature", "").lstrip("?"))


def _read_settings() -> dict[str, str]:
    settings = {}
    for part in os.environ.get("AZURE_STORAGE_CONNECTION_STRING", "").split(";"):
        name, _, value = part.strip().partition("=")
        settings[name.lower()] = value
    for name, variables in _VARIABLES.items():
        if value := next(filter(None, map(os.environ.get, variables)), ""):
            settings[name] = value.strip()
    return settings


def _choose_endpoint(account: str, settings: dict[str, str]) -> str:
    endpoint = settings.get("blobendpoint", "").rstrip("/")
    if not endpoint:
        suffix = settings.get("endpointsuffix")
        return f"https://{account}.blob.{suffix}" if suffix else ""
    name = re.escape(account)
    if not re.fullmatch(rf"https?://({name}\.[\w.:-]+|[\w.:-]+/{name})", endpoint):
        raise UsageError(
            "AZURE_STORAGE_ENDPOINT, or BlobEndpoint in the connection string, must have the form "
            f"https://{account}.DOMAIN or https://HOST:PORT/{account}"
        )
    return endpoint


def _check_key(key: str) -> None:
    try:
        base64.b64decode(key, validate=True)
    except ValueError:
        raise UsageError(
            "the key of the storage account is not Base64 text. Check AZURE_STORAGE_ACCOUNT_KEY, or the "
            "variable that you use instead"
        ) from None
