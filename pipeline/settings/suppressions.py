"""Suppressions accept reviewed findings until a date. `conf/suppressions.yaml` explains the file."""

import operator
import re
from collections.abc import Callable, Collection
from datetime import date, timedelta
from typing import Annotated, Any

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, ValidationError, model_validator

from pipeline.model.errors import ConfigError
from pipeline.model.finding import Finding
from pipeline.settings import yaml_file
from pipeline.settings.patterns import fits
from pipeline.settings.validation import Strict, describe_mistake, pick_mistake
from pipeline.settings.values import DetectorCode, Patterns, Text, Whole, parse_day, require_format

MAX_BYTES = 1 << 24
"""This leaves room for about 300,000 listed findings."""
SHORT_ID_LENGTH = 12
CODE_OF_SKIPS = "consumer_history"
_EPOCH = date(1970, 1, 1)
_MATCHERS: dict[str, Callable[[Any, Any], bool]] = {
    "topic": fits,
    "transactional_id": fits,
    "group_id": fits,
    "finding_id": str.startswith,
    "class": operator.eq,
    "partition": operator.eq,
    "producer_id": operator.eq,
}
_MAX_LENGTH = 1000
_ENTRY_KEYS = (
    "Each entry needs the keys code, scope, reason, owner and expires. The code is the name of a detector, such as "
    "duplicate_batch. To accept one finding, write scope: {finding_id: ID}"
)
_FILE_SHAPE = (
    "the key suppressions with a list of entries. To accept one finding, write suppressions: "
    "[{code: DETECTOR, scope: {finding_id: ID}, reason: TEXT, owner: NAME, expires: YYYY-MM-DD}]"
)
FindingId = Annotated[
    str,
    require_format(
        "[0-9a-f]{12,64}", "a finding id is expected, or at least its first 12 characters"
    ),
]
ShortId = Annotated[
    str, require_format("[0-9a-f]{12}", "the first 12 characters of a finding id are expected")
]
Extents = dict[ShortId, Annotated[Whole, Field(ge=0)] | None]


def _parse_end_of_day(value: Any) -> Any:
    """Returns the first millisecond after a date in UTC."""
    if not isinstance(value, str):
        raise ValueError("a date is expected, such as 2027-01-31")
    return (parse_day(value) - _EPOCH + timedelta(days=1)) // timedelta(milliseconds=1)


class _SuppressionModel(BaseModel):
    model_config = ConfigDict(
        extra="forbid", frozen=True, str_strip_whitespace=True, populate_by_name=True
    )


class Scope(_SuppressionModel):
    """The findings that a suppression applies to. Every field that is set has to match.

    `findings` lists ids, each with the largest extent that is accepted, or with None for a finding without an extent.
    """

    class_: Text | None = Field(default=None, alias="class", max_length=_MAX_LENGTH)
    topic: Patterns | None = Field(default=None, max_length=_MAX_LENGTH)
    partition: Whole | None = Field(default=None, ge=0)
    transactional_id: Patterns | None = Field(default=None, max_length=_MAX_LENGTH)
    group_id: Patterns | None = Field(default=None, max_length=_MAX_LENGTH)
    producer_id: Whole | None = None
    finding_id: FindingId | None = None
    findings: Extents | None = Field(default=None, exclude_if=lambda value: value is None)

    @model_validator(mode="after")
    def _refuse_empty(self) -> Scope:
        if all(value is None for value in self.model_dump().values()):
            raise ValueError(
                "an empty scope would suppress every finding of the detector. Set at "
                "least one field, such as topic or finding_id."
            )
        return self

    def fits(self, finding: Finding) -> bool:
        """Whether a finding is in this scope, whatever its extent."""
        if self.findings is not None and finding.finding_id[:SHORT_ID_LENGTH] not in self.findings:
            return False
        conditions = self.model_dump(by_alias=True, exclude_none=True, exclude={"findings"})
        return all(
            _MATCHERS[column](finding.get_column(column), value)
            for column, value in conditions.items()
        )


class Suppression(_SuppressionModel):
    """One entry and its `line` in the file. The file names its last day; `expires_ms` is the moment after it."""

    code: DetectorCode
    scope: Scope
    reason: Text = Field(max_length=_MAX_LENGTH)
    owner: Text = Field(max_length=_MAX_LENGTH)
    expires_ms: Annotated[int, BeforeValidator(_parse_end_of_day)] = Field(alias="expires")
    max_extent: Whole | None = Field(default=None, ge=0, exclude_if=lambda value: value is None)
    skips_on_purpose: bool = Field(default=False, exclude_if=lambda value: not value)
    line: int = 0

    @model_validator(mode="after")
    def _require_group_for_skips(self) -> Suppression:
        if self.skips_on_purpose and (self.code != CODE_OF_SKIPS or self.scope.group_id is None):
            raise ValueError(
                f"skips_on_purpose needs the code {CODE_OF_SKIPS} and a scope with group_id"
            )
        return self

    def is_about(self, finding: Finding, *, shows_unread_input: bool = False) -> bool:
        """Whether it matches a finding, apart from size and date. The finding's class gives `shows_unread_input`."""
        is_same_kind = shows_unread_input if self.skips_on_purpose else finding.code == self.code
        return is_same_kind and self.scope.fits(finding)

    def is_expired(self, now_ms: int | None) -> bool:
        """Whether its last day has passed. Without a clock it counts as expired."""
        return now_ms is None or now_ms >= self.expires_ms


class _SuppressionFile(Strict):
    suppressions: tuple[Suppression, ...] = Field(default=(), fail_fast=True)


def load(path: str, codes: Collection[str] = ()) -> tuple[Suppression, ...]:
    """Reads a file of suppressions. `codes` and errors are as in `pipeline.settings.config.load`."""
    file = yaml_file.read(path, _FILE_SHAPE, MAX_BYTES)
    file.values["suppressions"] = file.values.get("suppressions") or ()
    try:
        entries = _SuppressionFile.model_validate(file.values, context=codes).suppressions
    except ValidationError as error:
        message = describe_mistake(error, _SuppressionFile, file)
        mistake = pick_mistake(error)
        if len(mistake["loc"]) == 3 and mistake["type"] in ("missing", "extra_forbidden"):
            message = f"{message}. {_ENTRY_KEYS}"
        elif len(mistake["loc"]) == 1:
            message = f"{message.rstrip('.')}. The file must contain {_FILE_SHAPE}"
        # The line number identifies an entry better than its position in the list.
        raise ConfigError(re.sub(r" suppressions\.\d+\.", " ", message, count=1)) from None
    for number, entry in enumerate(entries):
        if "line" in entry.model_fields_set:
            raise ConfigError(f"{file.locate('suppressions', number, 'line')}unknown setting line")
    return tuple(
        entry.model_copy(update={"line": file.lines[f"suppressions.{number}"]})
        for number, entry in enumerate(entries)
    )
