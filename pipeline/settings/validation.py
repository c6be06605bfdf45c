"""The base classes of all settings, and the messages for mistakes in them."""

from collections.abc import Collection, Iterator
from difflib import get_close_matches
from typing import Any, get_args

from pydantic import BaseModel, ConfigDict, ValidationError, model_validator
from pydantic.fields import FieldInfo
from pydantic_core import ErrorDetails

from pipeline.model.text import sanitise, suggest_nearest
from pipeline.settings.values import EMPTY, EmptyValue, Milliseconds
from pipeline.settings.yaml_file import Blank, YamlFile, describe_missing_space

_MESSAGES = {
    "missing": "this setting is missing",
    "model_type": "a mapping of settings is expected",
    "tuple_type": "a list is expected",
    "string_type": "a single text value is expected",
    "bool_parsing": "true or false is expected, not {input!r}",
    "bool_type": "true or false is expected",
    "float_parsing": "a decimal number is expected, such as 0.8, not {input!r}",
    "value_error": "{ctx[error]}",
}
"""Replacements for pydantic's messages, by type of error."""
_OPTIONS = {
    "gate.severity": "fail-on",
    "inputs": "input",
    "state_dirs": "state-dir",
    "mirror.target_inputs": "target-input",
}
"""Options whose name differs from that of their setting."""
_CLOSE_MATCH = 0.75


class Strict(BaseModel):
    """An immutable model that refuses unknown settings and uses the default for a setting without a value."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    @model_validator(mode="before")
    @classmethod
    def _leave_out_nulls(cls, values: Any) -> Any:
        if not isinstance(values, dict):
            return values
        return {
            name: value
            for name, value in values.items()
            if name not in cls.model_fields or not (value is None or isinstance(value, Blank))
        }


class WithoutBlanks(Strict):
    """Refuses a setting without a value: in a rule, its default would silently change what is judged."""

    @model_validator(mode="before")
    @classmethod
    def _refuse_blanks(cls, values: Any) -> Any:
        for name, value in values.items() if isinstance(values, dict) else ():
            if isinstance(value, Blank):
                raise ValueError(f"{name}: {EMPTY}")
        return values


def list_sections(model: type[BaseModel], name: str = "") -> Iterator[tuple[str, type[BaseModel]]]:
    """Yields a model and all models inside it with their dotted names. The name of a list ends in `[]`."""
    yield name, model
    for key, field in model.model_fields.items():
        item_types = get_args(field.annotation)
        inner = (item_types or [field.annotation])[0]
        suffix = "[]" if ... in item_types else ""
        if isinstance(inner, type) and issubclass(inner, BaseModel):
            yield from list_sections(inner, f"{name}.{key}{suffix}".lstrip("."))


def pick_mistake(error: ValidationError) -> ErrorDetails:
    """Returns the first mistake. If a key is missing beside an unknown one, the unknown one is the mistake."""
    first, *others = error.errors()
    unknown = (
        other
        for other in others
        if other["type"] == "extra_forbidden" and other["loc"][:-1] == first["loc"][:-1]
    )
    return next(unknown, first) if first["type"] == "missing" else first


def describe_mistake(
    error: ValidationError,
    model: type[BaseModel],
    file: YamlFile,
    overrides: Collection[str] = (),
    *,
    are_options: bool = True,
) -> str:
    """Describes the first mistake in one line, with its line in the file or the option that caused it."""
    mistake = pick_mistake(error)
    keys = mistake["loc"]
    name = ".".join(map(str, keys))
    place = file.locate(*keys)
    is_in_override = any(f"{name}.".startswith(f"{key}.") for key in overrides)
    is_about_section = mistake["type"] in ("value_error", "extra_forbidden")
    if is_in_override or (
        is_about_section and any(key.startswith(f"{name}.") for key in overrides)
    ):
        place = ""
    elif file.odd_space:
        return file.odd_space
    if mistake["type"] == "extra_forbidden":
        return sanitise(f"{place}unknown setting {name}{_suggest_setting(model, keys)}")
    if are_options and name in overrides:
        option = _OPTIONS.get(name, str(keys[-1]).removesuffix("_ms"))
        name = "--" + option.replace("_", "-")
    message = _MESSAGES.get(mistake["type"], "{msg}, not {input!r:.80}").format(**mistake)
    field = _find_field(model, keys)
    is_empty = isinstance(mistake.get("ctx", {}).get("error"), EmptyValue)
    if is_empty and field and field.is_required():
        message = "this setting is required, but it is empty. Give it a value."
    elif (
        mistake["type"] in ("greater_than_equal", "less_than_equal")
        and field
        and _is_duration(field)
    ):
        message += ". These are milliseconds. You can add a unit, as in 15s or 15min."
    elif mistake["type"] == "model_type" or name.endswith(".counts"):
        message = describe_missing_space(mistake["input"]) or message
    return sanitise(f"{place}{name}: {message}")


def _find_field(model: type[BaseModel], keys: tuple[int | str, ...]) -> FieldInfo | None:
    wanted = ".".join(key for key in keys if isinstance(key, str))
    fields = (
        field
        for section, inner in list_sections(model)
        for name, field in inner.model_fields.items()
        if f"{section.replace('[]', '')}.{field.alias or name}" == wanted
    )
    return next(fields, None)


def _is_duration(field: FieldInfo) -> bool:
    _, parser = get_args(Milliseconds)
    return parser in field.metadata


def _suggest_setting(model: type[BaseModel], keys: tuple[int | str, ...]) -> str:
    """Suggests a similar setting of the same section, unless only another section has a close match."""
    *parents, typed = [key for key in keys if isinstance(key, str)]
    # Suppressions have a file of their own, so they are suggested only there.
    settings = _list_settings(model, of_suppressions=keys[0] == "suppressions")
    neighbours = [name for section, name in settings if section == ".".join(parents)]
    if len(model.model_fields) == 1 and not parents:
        return f" (did you mean {neighbours[0]!r}?)"
    if parents[:1] == ["applications"]:  # The record rules have similar keys with other meanings.
        if typed in ("option", "options"):
            return " (the options of a source belong in the setting databases, or in the settings of Spark's catalog)"
        if ("applications", typed) in settings:
            return f" ({typed} belongs beside {parents[-1]}, not inside it)"
        if ("applications.outputs", typed) in settings and typed != "topic":
            return f" ({typed} belongs inside outputs, as in outputs: {{{typed}: ...}})"
        return suggest_nearest(typed, neighbours) or f" (the keys here are {', '.join(neighbours)})"
    by_spelling = {
        spelling: (section, name)
        for section, name in settings
        for spelling in (name, f"{section}.{name}")
    }
    if suggestion := _suggest_for_option(typed, by_spelling):
        return suggestion
    matches = get_close_matches(typed, by_spelling, cutoff=_CLOSE_MATCH)
    if not matches or get_close_matches(typed, neighbours, cutoff=_CLOSE_MATCH):
        return suggest_nearest(typed, neighbours)
    section, name = by_spelling[matches[0]]
    place = f"in the section {section!r}" if section else "outside of all sections"
    return f" (did you mean {name!r} {place}?)"


def _list_settings(model: type[BaseModel], *, of_suppressions: bool) -> list[tuple[str, str]]:
    """Returns the section and the name of each setting."""
    return [
        (section.replace("[]", ""), field.alias or name)
        for section, inner in list_sections(model)
        for name, field in inner.model_fields.items()
        if section.startswith("suppressions") == of_suppressions
    ]


def _suggest_for_option(typed: str, settings: Collection[str]) -> str | None:
    """Names the setting if the user has written an option of the command line instead."""
    for setting, option in _OPTIONS.items():
        is_like_option = get_close_matches(typed.replace("_", "-"), [option], cutoff=_CLOSE_MATCH)
        if is_like_option and "." in setting and setting in settings:
            return f" (the setting for the option --{option} is {setting})"
    return None
