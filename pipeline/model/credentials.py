"""Hides credentials in addresses and command lines, before these are stored or shown.

Each cloud has its own names for its secrets, so no list of them is complete. The value of an address's option, or of a
setting of Spark, is therefore hidden unless it is known to be harmless.
"""

import re
from collections.abc import Iterator, Sequence

from pipeline.model.address import Store, parse_address
from pipeline.model.installation import PROGRAM

HIDDEN = "***"
_HARMLESS_ADDRESS_OPTIONS = frozenset(
    {
        # S3
        "allow_bucket_creation",
        "allow_bucket_deletion",
        "allow_delayed_open",
        "endpoint_override",
        "region",
        "scheme",
        "smart_defaults",
        "tls_ca_dir_path",
        "tls_ca_file_path",
        "tls_verify_certificates",
        # Google Cloud Storage
        "location",
        "project_id",
        "retry_limit_seconds",
        # Azure
        "background_writes",
        "blob_storage_authority",
        "client_id",
        "credential_kind",
        "dfs_storage_authority",
        "enable_tls",
        "tenant_id",
        # HDFS
        "buffer_size",
        "default_block_size",
        "kerb_ticket",
        "replication",
        "user",
    }
)
_HARMLESS_SPARK_OPTIONS = frozenset(
    {
        "--deploy-mode",
        "--driver-class-path",
        "--driver-cores",
        "--driver-memory",
        "--executor-cores",
        "--executor-memory",
        "--jars",
        "--master",
        "--name",
        "--num-executors",
        "--packages",
        "--properties-file",
        "--queue",
        "--total-executor-cores",
    }
)
_HARMLESS_SPARK_SETTING = re.compile(
    r"""spark\.(
        (driver|executor)\.(cores|instances|memory|memoryOverhead)
        | cores\.max | default\.parallelism | log\.level | master
        | sql\.(extensions|shuffle\.partitions|catalog\.spark_catalog)
    )""",
    re.VERBOSE,
)
_SETTING_OPTIONS = ("--conf", "-c")
_OPTION_NAME = re.compile(r"--[a-z-]+|-[a-z]")
_SETTING_NAME = re.compile(r"\w+(\.[\w-]+)+")
_LOGIN = re.compile(r"(?<=://)([^/?]*|[^/:?\[]*:(?!\d+[/?])[^?@]*)@")
"""What stands before the host. A key may contain a slash, so only digits after a colon are taken for a port."""
_SECRET_PARAMETER = re.compile(
    r"(?i)\b([\w.-]*(?:secret|token|password|passwd|credential|(?:access|account)[._-]?key)[\w.-]*)=[^\s&]+"
)
"""For words that are neither an address nor Spark's, such as the arguments of a program that calls the Python API."""


def redact(text: str) -> str:
    """Hides the credentials in an address, a path or another word of a command line."""
    if ":/" not in text:
        return _hide_secret_parameters(text)
    place, separator, options = _LOGIN.sub(f"{HIDDEN}@", text).partition("?")
    shown_options = "&".join(map(_redact_address_option, options.split("&")))
    return _hide_secret_parameters(place) + separator + shown_options


def has_credentials(text: str) -> bool:
    """Whether `redact` hides more of an address than the name of an Azure container, which looks like a user."""
    address = parse_address(text)
    if address.store is Store.AZURE:
        text = re.sub(r"(?<=://)[\w-]+@", "", text, count=1)
    return address.is_remote and redact(text) != text


def redact_message(text: str) -> str:
    """Hides the credentials in each address that a library's message or a trace quotes."""
    return re.sub(r"://[^\s'\"`]+", lambda address: redact(address[0]), text)


def redact_arguments(words: Sequence[str]) -> list[str]:
    """Hides the credentials in the arguments of a command. Those after `--spark` belong to spark-submit."""
    own_count = words.index("--spark") + 1 if "--spark" in words else len(words)
    return [*map(redact, words[:own_count]), *_redact_spark_options(words[own_count:])]


def sanitise_command_line(words: Sequence[str], *, is_private: bool = False) -> list[str]:
    """Returns the command line without secrets. If it is private, all values and paths are hidden."""
    if is_private:
        return [PROGRAM, *map(_keep_option_name, words)]
    return [PROGRAM, *redact_arguments(words)]


def _hide_secret_parameters(text: str) -> str:
    return _SECRET_PARAMETER.sub(rf"\1={HIDDEN}", text)


def _redact_address_option(option: str) -> str:
    name, _, value = option.partition("=")
    has_more_than_a_value = re.search(r"[@?=]|%40", value) is not None
    if not option or (name in _HARMLESS_ADDRESS_OPTIONS and not has_more_than_a_value):
        return option
    is_bare_token = not value.strip("=")  # Base64 may end with equals signs.
    return HIDDEN if is_bare_token else f"{name}={HIDDEN}"


def _redact_spark_options(words: Sequence[str]) -> Iterator[str]:
    previous = ""
    for word in words:
        name, separator, value = word.partition("=")
        if not _OPTION_NAME.fullmatch(name):
            yield _redact_spark_value(previous, word)
        elif separator:
            yield f"{name}={_redact_spark_value(name, value)}"
        else:
            yield word
        previous = word


def _redact_spark_value(option: str, value: str) -> str:
    if option in _HARMLESS_SPARK_OPTIONS:
        return redact(value)
    name, separator, setting = value.partition("=")
    is_setting = option in _SETTING_OPTIONS and separator and _SETTING_NAME.fullmatch(name)
    if not is_setting:
        return HIDDEN
    if _HARMLESS_SPARK_SETTING.fullmatch(name):
        return f"{name}={redact(setting)}"
    return f"{name}={HIDDEN}"


def _keep_option_name(word: str) -> str:
    if not word.startswith("--"):
        return HIDDEN
    name, separator, _ = word.partition("=")
    return f"{name}={HIDDEN}" if separator else name
