"""Carries the settings from one step to the next.

The tables of a step depend on some settings, so later steps cannot change those. All others they may change.
"""

import os
from collections.abc import Collection, Iterator
from datetime import date, timedelta
from fnmatch import fnmatchcase
from operator import attrgetter
from typing import Any

from pipeline.model.credentials import has_credentials
from pipeline.model.errors import ConfigError
from pipeline.settings.config import Config

_OF_ONE_STEP = {
    "inputs",
    "state_dirs",
    "cluster",
    "databases",
    "mirror",
    "output",
    "stage",
    "run_id",
    "now_ms",
    "redact_key_file",
}
"""Each step has its own values of these."""
_SECTIONS = ("gate", "report", "health", "selection")
_OF_DETECT = (
    *(f"{section}.*" for section in _SECTIONS),
    *("applications", "suppressions", "race_window_ms", "keep_runs", "max_examples", "read_all"),
    "publish",
    "accept_gaps",
)
_OF_INGEST = ("selection.topics", "health.application_pattern")
"""The exceptions to `_OF_DETECT`. A setting that neither names belongs to `ingest` too, except for `deep`."""


def dump_settings(config: Config) -> dict[str, Any]:
    """Returns what `load_settings` needs, without the settings that `list_withheld` names.

    Of the cluster, only what the advice mentions is kept. With `redact`, the ids must be pseudonyms already.
    """
    config = make_portable(config)
    values = config.model_dump(mode="json", exclude=_OF_ONE_STEP)
    values["audit_scope"] = config.audit_scope
    gate = config.gate
    cluster = config.cluster
    withheld = list_withheld(config)
    values["gate"] |= {
        "data_docs": gate.data_docs,
        "suites": [suite.model_dump() for suite in gate.suites if "gate.suites" not in withheld],
    }
    formats = [entry.model_dump(by_alias=True) for entry in gate.records.formats]
    values["gate"].setdefault("records", {})["formats"] = formats
    values["suppressions"] = [
        entry.model_dump(exclude={"expires_ms"}) | {"expires": _format_last_day(entry.expires_ms)}
        for entry in config.suppressions
        if "suppressions" not in withheld
    ]
    if "publish" in withheld:
        del values["publish"]
    if config.redact:
        return values | {"cluster": {"command_config": cluster.command_config and "***"}}
    return values | {"cluster": cluster.model_dump(include={"bootstrap_server", "command_config"})}


def make_portable(config: Config) -> Config:
    """Makes the paths of suites and schemas absolute. A later step of a redacted run decodes no records."""
    suites = tuple(
        suite.model_copy(update={"file": os.path.abspath(suite.file)})
        for suite in config.gate.suites
    )
    formats = tuple(
        entry.model_copy(update={"path": entry.path and os.path.abspath(entry.path)})
        for entry in config.gate.records.formats
        if not config.redact
    )
    records = config.gate.records.model_copy(update={"formats": formats})
    return _set(_set(config, "gate.suites", suites), "gate.records", records)


def list_withheld(config: Config) -> list[str]:
    """Names the settings that an output must not hold in full.

    With `redact`, these have folders or topics as they are. An address also loses its credentials and options, and
    could then lead to another server. Of SQL, only a hash is stored.
    """
    locations = [entry.checkpoint for entry in config.applications if entry.checkpoint]
    locations += [place for entry in config.applications for place in entry.locations]
    locations += [entry.where for entry in config.applications if entry.where]
    has_topics = any(entry.scope.topic for entry in config.suppressions)
    is_withheld = {
        "gate.suites": config.redact and config.gate.suites,
        "suppressions": config.redact and has_topics,
        "publish": config.publish and (config.redact or has_credentials(config.publish)),
        "gate.records": any(where.target for where in config.gate.records.conditions.values()),
        "applications": any(place.target not in (None, place.name) for place in locations),
    }
    return [name for name in is_withheld if is_withheld[name]]


def load_settings(values: dict[str, Any], own: Config) -> Config:
    """Returns the stored settings with those that each step has for itself. Raises `ValueError` for other values."""
    of_this_step = {name: getattr(own, name) for name in _OF_ONE_STEP - {"cluster"}}
    return Config.model_validate(values).model_copy(update=of_this_step)


def select_given(own: Config, options: Collection[str] | None) -> tuple[Config, list[str]]:
    """Returns the settings of a later step that take the place of stored ones, and their names.

    Args:
        own: The settings that the step was called with.
        options: The names that its command line sets, or None if it has a file of settings too. That file decides
            everything that only `detect` uses, even what it does not mention.
    """
    if options is None:
        names = [
            name for name in _list_names() if _find_step(name) == "detect" or _is_set(own, name)
        ]
        return make_portable(own), names
    requested = Config(stage=own.stage, redact_key_file=own.redact_key_file)
    names = [name for name in _list_names() if name in options]
    for name in names:
        requested = _set(requested, name, attrgetter(name)(own))
    return requested, names


def apply_changes(
    stored: Config, requested: Config, names: Collection[str]
) -> tuple[Config, list[str]]:
    """Returns the settings of a later step, and the names of those that differ from the stored ones.

    Raises:
        ConfigError: The tables of an earlier step were made with another value.
    """
    changed = [name for name in names if attrgetter(name)(requested) != attrgetter(name)(stored)]
    for name in changed:
        if (step := _find_step(name)) not in (requested.stage, "detect"):
            raise ConfigError(
                f"{name} differs from the value that {step} used, and the tables depend on it. "
                f"Leave it out here, or repeat {step} with the new value."
            )
        stored = _set(stored, name, attrgetter(name)(requested))
    return stored, changed


def _set(config: Config, name: str, value: object) -> Config:
    section, _, key = name.rpartition(".")
    if section:
        key, value = section, getattr(config, section).model_copy(update={key: value})
    return config.model_copy(update={key: value})


def _list_names() -> Iterator[str]:
    for name in Config.model_fields:
        if name in _SECTIONS:
            yield from (f"{name}.{key}" for key, _ in Config.model_fields[name].default)
        elif name not in _OF_ONE_STEP:
            yield name


def _find_step(name: str) -> str:
    """Returns the first step whose tables depend on a setting."""
    if name not in _OF_INGEST and any(fnmatchcase(name, pattern) for pattern in _OF_DETECT):
        return "detect"
    return "replay" if name == "deep" else "ingest"


def _is_set(config: Config, name: str) -> bool:
    section, _, key = name.rpartition(".")
    model = getattr(config, section) if section else config
    return key in model.model_fields_set and getattr(model, key) is not None


def _format_last_day(expires_ms: int) -> str:
    return (date(1970, 1, 1) + timedelta(milliseconds=expires_ms - 1)).isoformat()
