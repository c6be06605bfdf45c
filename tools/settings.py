"""The configuration reference: every setting of `pipeline/settings/config.py`, with the option that overrides it."""

import re
import typing
from types import UnionType
from typing import Any, Literal

import click
from pydantic import BaseModel
from pydantic.fields import FieldInfo

from jobs import options
from pipeline.settings import applications, locations, sends, values
from pipeline.settings.config import Config
from pipeline.settings.record_rules import Flow, SameKeys
from pipeline.settings.suppressions import Suppression
from pipeline.settings.validation import list_sections

_NAMES = {
    int: "whole number",
    float: "number",
    str: "text",
    bool: "true or false",
    applications.TableOutput: "table",
    sends.SendSource: "table, query or file",
}
_READ_AS = {
    values.Time: "time",
    values.Milliseconds: "length of time",
    values.Patterns: "patterns",
    values.TopicPatterns: "patterns",
    values.Version: "version",
    values.FilePath: "path",
    locations.FolderLocation: "path",
    locations.TableLocation: "path or name",
    locations.SqlQuery: "SQL",
    locations.SqlCondition: "SQL",
    applications.EventIds: "parts of a record",
}
"""Types that are written in a way of their own."""
_HEAD = """\
# Settings

This page lists every setting of the audit, with its default.
Below a setting's name is the option that overrides it, if there is one.

To change settings, write them into a YAML file, and give that file with `--conf`. A dot in the name of a setting stands
for a level in the file. So you write `gate.severity` like this:

```yaml
gate:
  severity: minor
```

A setting that you leave out, or write without a value, has its default. `conf/audit.yaml` lists all defaults, so you
can start from a copy of it. [Options on the command line](commands.md) override the file. For Spark's own settings, see
[Your Spark settings](operations.md#your-spark-settings).

The file may have up to 1 MiB, and a file of suppressions 16 MiB. Either may have up to a million keys and values.

The audit checks the file before it reads any log. If a key is unknown, or a value has the wrong type or is out of
range, the audit names the file and the line, and exits with 2.

## How to write values

| Kind of value | How to write it |
|---|---|
| length of time | In milliseconds, or as a number with a unit: `30000`, `30s`, `10min`, `24h` or `7d`. |
| time | With a UTC offset or `Z`, as in `2026-11-26T02:10:00Z`. Or as `date` prints it, or in seconds since 1970. |
| patterns | With `*`, `?` and `[...]`. Write several as a list, or with commas: `"orders-*, payments"`. |
| list of texts | As `[a, b]`, or separated with commas. |
| whole number | In digits. Leading zeros are ignored. |
| version | As a version of Apache Kafka, such as `3.9` or `3.9.1`. |

The names of topics, groups and ids are case-sensitive. Words such as `major` and `true` are not.

## Settings and the name of a run

The default [name of a run](../concepts/how-it-works.md#runs-and-outputs) includes a hash of the settings. These
settings do not change that hash: `inputs`, `state_dirs`, `cluster`, `mirror`, `output`, `run_id`, `keep_runs`,
`publish`, `now_ms`, `stage`, `report`, `max_examples`, `read_all` and `redact_key_file`.
"""
_TAIL = """\
## Suppressions

The setting `suppressions` names a file of findings that you have accepted.
[Accept a known finding](../reference/gate.md#accept-a-known-finding) has an example. Each entry needs all five keys:

| Key | Meaning |
|---|---|
| `code` | The detector whose findings you accept. |
| `scope` | Which of its findings you accept. |
| `reason` | Why you accept them. |
| `owner` | Who is responsible for them. |
| `expires` | The last day on which the entry applies. After that day, the report lists it as expired. |

`scope` needs at least one of the keys `class`, `topic`, `partition`, `transactional_id`, `group_id`, `producer_id`,
`finding_id` and `findings`. The last maps 12-character ids to their largest accepted `extent` (`null` if they have
none), and covers no consequences. Two further keys of an entry are optional:

* `max_extent` accepts a finding only [up to a size](gate.md#pass-again-after-a-repair).
* `skips_on_purpose` accepts [all skips of a group](../reference/gate.md#accept-a-group-that-skips-on-purpose).
"""


def render_page() -> str:
    """Returns the page. Raises `ValueError` if a model's docstring does not explain one of its settings."""
    lines = [_HEAD]
    for prefix, model in list_sections(Config):
        if prefix.startswith("suppressions"):
            continue
        lines += [f"## {prefix or 'General'}", "", _read_summary(model), ""]
        shared = _find_shared_fields(model)
        if shared:
            keys = ", ".join(f"`{field.alias or name}`" for name, field in shared.items())
            lines += [f"It has these settings of [`same_keys`](#gaterecordssame_keys): {keys}.", ""]
        own = {
            name: field
            for name, field in model.model_fields.items()
            if name not in shared and not _is_section(field)
        }
        if own:
            lines += [*_render_table(prefix, model, own), ""]
    return "\n".join([*lines, _TAIL])


def _render_table(prefix: str, model: type[BaseModel], fields: dict[str, FieldInfo]) -> list[str]:
    lines = ["| Setting | Values | Default | Meaning |", "|---|---|---|---|"]
    meanings = _read_meanings(model)
    options_by_setting = _collect_options()
    for name, field in fields.items():
        if name not in meanings:
            raise ValueError(f"{model.__name__}.{name} is not explained in its docstring")
        full_name = f"{prefix}.{field.alias or name}" if prefix else name
        label = f"`{full_name}`"
        if option := options_by_setting.get(full_name.replace(".", "__")):
            label += f"<br>`{option.opts[0]}`"
        lines.append(
            f"| {label} | {_describe_values(field)} | {_describe_default(field)} | {meanings[name]} |"
        )
    return lines


def _find_shared_fields(model: type[BaseModel]) -> dict[str, FieldInfo]:
    """Returns the settings that a record rule has in common with `same_keys`, whose section describes them."""
    if model is SameKeys or not issubclass(model, Flow):
        return {}
    return {
        name: field
        for name, field in SameKeys.model_fields.items()
        if field.default == model.model_fields[name].default
    }


def _collect_options() -> dict[str, click.Option]:
    """Returns the option that overrides each setting. Dots in its name are written as `__`."""
    options_by_setting: dict[str, click.Option] = {}
    groups = (options.READING, options.SELECTION, options.POLICY, options.PAGE, options.COMMON)
    groups += (options.CONNECTION, options.FETCHING, options.COPY, options.TARGET)
    groups += (options.BLOCKED, (options.PUBLISH,))
    for decorate in (decorator for group in groups for decorator in group):

        def command() -> None:
            """Carries one option."""

        decorate(command)
        for option in getattr(command, "__click_params__", []):
            options_by_setting[option.name] = option
    return options_by_setting


def _read_summary(model: type[BaseModel]) -> str:
    return " ".join((model.__doc__ or "").split("\n\n")[0].split())


def _read_meanings(model: type[BaseModel]) -> dict[str, str]:
    """Returns each setting's text under `Attributes:`."""
    owners = [owner for owner in reversed(model.__mro__) if owner is not BaseModel]
    text = "".join((owner.__doc__ or "").partition("Attributes:")[2] for owner in owners)
    attributes = re.findall(r"^    (\w+): (.*(?:\n {8}.*)*)", text, re.MULTILINE)
    return {name: _format_cell(words) for name, words in attributes}


def _format_cell(words: str) -> str:
    """Formats a table cell in YAML's words."""
    text = " ".join(words.split()).replace("|", "\\|")
    return re.sub(r"\bNone\b", "null", text)


def _is_section(field: FieldInfo) -> bool:
    return isinstance(field.annotation, type) and issubclass(field.annotation, BaseModel)


def _describe_values(field: FieldInfo) -> str:
    """Describes the type and the bounds of a setting."""
    annotation: Any = field.annotation
    for kind in _READ_AS:
        # Pydantic takes a type that is not part of another one apart.
        if typing.get_args(kind)[1] in field.metadata:
            annotation = kind
    words = " or ".join(dict.fromkeys(_describe_type(annotation)))
    bounds = {"ge": ">=", "gt": ">", "le": "<=", "lt": "<"}
    limits = [
        f"{sign} {getattr(constraint, name)}"
        for constraint in field.metadata
        for name, sign in bounds.items()
        if getattr(constraint, name, None) is not None
    ]
    return ", ".join([words, *limits])


def _describe_type(annotation: Any) -> list[str]:
    if annotation is type(None):
        return []  # The column "Default" shows it.
    if annotation in _READ_AS:
        return [_READ_AS[annotation]]
    origin = typing.get_origin(annotation)
    arguments = typing.get_args(annotation)
    if origin is Literal:
        return [f"`{argument}`" for argument in arguments]
    if origin is typing.Annotated:
        # Bounds are added to the annotations of a type such as `Milliseconds`.
        written_as = [
            words for kind, words in _READ_AS.items() if typing.get_args(kind)[1] in arguments
        ]
        return written_as or _describe_type(arguments[0])
    if origin is tuple:
        inner = arguments[0]
        if inner is Suppression:
            return ["file"]
        if inner is applications.TableOutput:
            return ["list of tables"]
        return ["list of rules" if hasattr(inner, "model_fields") else "list of texts"]
    if origin in (typing.Union, UnionType):
        return [word for argument in arguments for word in _describe_type(argument)]
    return [_NAMES[annotation]]


def _describe_default(field: FieldInfo) -> str:
    if field.is_required():
        return "required"
    value = field.default
    if value is None:
        return "null"
    if value == ():
        return "none"
    if isinstance(value, bool):
        return str(value).lower()
    return f"`{value}`"
