"""The files for `kafka-consumer-groups.sh --reset-offsets --from-file`, and the command that applies one."""

import hashlib
import os
import re
from collections import Counter
from collections.abc import Collection, Iterable

from pipeline.model.advice import ANY_CLUSTER, fill_command, format_option
from pipeline.report.words import Row
from pipeline.settings.sections import Mirror
from pipeline.storage import store

FOLDER = "resume"
ADMIN_LOGIN = "<admin.properties>"
"""The audit's own user may not change offsets."""
_UNSAFE = re.compile(r"[^A-Za-z0-9._-]|^[.-]|^$")
_MAX_NAME_LENGTH = 150


def name_files(group_ids: Collection[str]) -> dict[str, str]:
    """A name gets a hash if it had to be changed, or if only its case tells it from another."""
    spellings = Counter(map(str.lower, group_ids))
    names = {}
    for group_id in group_ids:
        name = _UNSAFE.sub("_", group_id)[:_MAX_NAME_LENGTH]
        if name != group_id or spellings[group_id.lower()] > 1:
            name += "+" + hashlib.sha256(group_id.encode(errors="surrogatepass")).hexdigest()[:16]
        names[group_id] = f"{name}.csv"
    return names


def format_lines(rows: Iterable[Row]) -> list[str]:
    """Takes rows of `gold.mirror_offset`. This is the tool's format for one group (Kafka: `CsvRecordNoGroup`)."""
    offsets: dict[str, int] = {}
    for row in rows:  # The source can have two copies of one original.
        name = "{target_topic},{partition}".format_map(row)
        offset: int = row["resume_offset"]
        offsets[name] = min(offset, offsets.get(name, offset))
    return [f"{name},{offset}\n" for name, offset in offsets.items()]


def format_reset(group_id: str, file: str, settings: Mirror) -> str:
    """The tool reads only local files, so a file in an object store is named as it is after a download."""
    path = os.path.basename(file) if store.is_remote(file) else os.path.abspath(file)
    login = f" --command-config {ADMIN_LOGIN}" if settings.target_command_config else ""
    command = (
        f"kafka-consumer-groups.sh {ANY_CLUSTER}{login} {format_option('--group', group_id)} --reset-offsets "
        f"{format_option('--from-file', path)} --execute"
    )
    if settings.target_bootstrap_server is None:
        return command.replace(ANY_CLUSTER, "--bootstrap-server <target-host:port>", 1)
    return fill_command(command, settings.target_bootstrap_server, None)
