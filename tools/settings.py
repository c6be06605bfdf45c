"""The configuration reference: every setting of `pipeline/settings/config.py`, with the option that overrides it."""

from __future__ import annotations

import re
import typing
from types import UnionType
from typing import Any, Literal

import click
from pydantic import BaseModel
from pydantic.fields import FieldInfo

from jobs import options
from pipeline.settings import values
from pipeline.settings.config import Config
from pipeline.settings.suppressions import Suppression
from pipeline.settings.validation import list_sections

_NAMES = {int: "whole number", float: "number", str: "text", bool: "true or false"}
_READ_AS = {
    values.Time: "time",
    values.Milliseconds: "length of time",
    values.Patterns: "patterns",
    values.Version: "version",
    values.FilePath: "path",
}
"""Types that are written in a way of their own."""
_HEAD = """\
# Configuration

Pass a YAML file with `--conf`. Without it, the defaults apply, which `conf/audit.yaml` lists.
Options on the command line override the file. Unknown keys, wrong types and values out of range are refused with
file and line (exit code 2) before anything is read. A key without a value has its default.

| values | written as |
|---|---|
| length of time | milliseconds, or a number with its unit: `30000`, `30s`, `10min`, `24h`, `7d` |
| time | with an offset or `Z`, as `2026-11-26T02:10:00Z`; also as `date` prints it, and seconds since 1970 |
| patterns | with `*`, `?` and `[...]`; several as a list or with commas between them: `"orders-*, payments"` |
| list of texts | `[a, b]`, or with commas between them |
| whole number | digits; leading zeros are ignored |
| version | of Apache Kafka: `3.9` or `3.9.1` |

Names of topics, groups and ids are case-sensitive. Words such as `major` and `true` are not.

```
$ ./spark-submit.sh --conf own.yaml
error: own.yaml:2: unknown setting gate.severty (did you mean 'severity'?)
```

`./spark-submit.sh --help` lists the options. Everything after `--spark` goes to spark-submit: [clusters](cluster.md).
All settings influence the name of a run except `inputs`, `state_dirs`, `cluster`, `output`, `run_id`, `keep_runs`,
`now_ms`, `stage`, `report`, `max_examples`, `read_all` and `redact_key_file`.
"""
_TAIL = """\
## Suppressions

Each entry in the file that `suppressions` names has these keys:

| key | meaning |
|---|---|
| `code` | the detector |
| `scope` | at least one of `class`, `topic`, `partition`, `transactional_id`, `group_id`, `producer_id`, `finding_id` |
| `reason` | why the finding is accepted |
| `owner` | who is responsible for it |
| `expires` | the last day; after it, the entry suppresses nothing and is reported |

All five are required. Examples: [CI](ci.md).

## Options without a setting

| option | meaning |
|---|---|
"""


def render_page() -> str:
    """Returns the page. Raises `ValueError` if a model's docstring does not explain one of its settings."""
    by_name = _collect_options()
    lines = [_HEAD]
    for prefix, model in list_sections(Config):
        if prefix.startswith("suppressions"):
            continue
        lines += [f"## {prefix or 'General'}", "", _read_summary(model), ""]
        lines += ["| setting | values | default | option | meaning |", "|---|---|---|---|---|"]
        meanings = _read_meanings(model)
        for name, field in model.model_fields.items():
            if _is_section(field):
                continue
            if name not in meanings:
                raise ValueError(f"{model.__name__}.{name} is not explained in its docstring")
            full = f"{prefix}.{field.alias or name}" if prefix else name
            option = by_name.pop(full.replace(".", "__"), None)
            shown = "" if option is None else f"`{option.opts[0]}`"
            lines.append(
                f"| `{full}` | {_describe_values(field)} | {_describe_default(field)} | {shown} | {meanings[name]} |"
            )
        lines.append("")
    lines.append(_TAIL.rstrip("\n"))
    by_name.pop("suppressions", None)
    lines += [
        f"| `{option.opts[0]}` | {_format_cell(option.help or '')} |" for option in by_name.values()
    ]
    return "\n".join(lines) + "\n"


def _collect_options() -> dict[str, click.Option]:
    """Returns the option that overrides each setting. Dots in its name are written as `__`."""
    options_by_setting: dict[str, click.Option] = {}
    groups = (options.READING, options.SELECTION, options.POLICY, options.PAGE, options.COMMON)
    groups += (options.CONNECTION, options.FETCHING, options.COPY)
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
    attributes = re.findall(r"^        (\w+): (.*(?:\n {12}.*)*)", text, re.MULTILINE)
    return {name: _format_cell(words) for name, words in attributes}


def _format_cell(words: str) -> str:
    """Formats a table cell in YAML's words, without the default that click appends to a help text."""
    text = " ".join(words.partition("[default:")[0].split()).replace("|", "\\|")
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
        return ["null"]
    if annotation in _READ_AS:
        return [_READ_AS[annotation]]
    origin = typing.get_origin(annotation)
    arguments = typing.get_args(annotation)
    if origin is Literal:
        return [f"`{argument}`" for argument in arguments]
    if origin is typing.Annotated:
        return _describe_type(arguments[0])
    if origin is tuple:
        inner = arguments[0]
        if inner is Suppression:
            return ["file"]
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
