"""What the driver knows of a run after the ingest, as JSON. It has rows for files and replicas, but none for batches.

Named tuples in lists are written as arrays, and `list_fields` names their elements. Reading validates every value
against the declared types, so the file can only yield data.
"""

import gzip
import io
import json
import zlib
from collections.abc import Iterator
from dataclasses import is_dataclass, replace
from functools import cache
from typing import Any, NamedTuple, get_args, get_type_hints

import numpy as np
from pydantic import BaseModel, TypeAdapter

from pipeline.bronze.coverage.nights.night import Night
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.ingest.bronze import Ingested
from pipeline.bronze.inputs.inventory import LogDir, Plan
from pipeline.model.credentials import has_credentials
from pipeline.model.query import Select
from pipeline.replay.coordinator_activity import CoordinatorActivity
from pipeline.replay.log_coverage import Coverage
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from pipeline.storage.places import PlaceKind, RemotePlace, get_kind

_ROWS_AT_ONCE = 1_000
_PAIRS = "key-value pairs"
"""JSON has only texts as keys. An object with this one key stands for a mapping whose keys are tuples."""
_STAMPS = "stamps"
"""The key of the list of `_SharedStamps`. Releases up to 1.8 wrote the stamps into each partition."""


class _SharedStamps(NamedTuple):
    times_ms: tuple[int, ...]
    partitions: list[tuple[int, str, int]]


class RunState(NamedTuple):
    """The attributes of an `ActiveRun` that come from its input. `copy_started_ms` may come from a manifest."""

    plan: Plan
    ingested: Ingested
    replicas: list[ReplicaFacts]
    coverage: Coverage
    newest: dict[int, dict[int, CoordinatorActivity]]
    counts: dict[int, int | None]
    copy_started_ms: int | None
    night: Night | None = None

    def to_facts(self, config: Config, select: Select) -> Facts:
        """Returns what the rules can know of the input, without any earlier run."""
        return Facts(
            plan=self.plan,
            config=config.model_copy(update={"copy_started_ms": self.copy_started_ms}),
            replicas=self.replicas,
            segments=self.ingested.segments,
            unreadable=self.ingested.unreadable,
            keep_from=self.ingested.keep_from,
            coverage=self.coverage,
            newest=self.newest,
            select=select,
        )


def encode_state(state: RunState, *, is_redacted: bool) -> bytes:
    """Returns the state as JSON in gzip's format, without what `hide_private_parts` removes."""
    content = io.BytesIO()
    with gzip.GzipFile(fileobj=content, mode="wb", compresslevel=1, mtime=0) as file:
        plan = hide_private_parts(state.plan, is_redacted=is_redacted)
        coverage, stamps = _take_stamps(state.coverage)
        parts = state._replace(plan=plan, coverage=coverage)._asdict() | {_STAMPS: stamps}
        for piece in _encode_in_pieces(parts):
            file.write(piece.encode())
    return content.getvalue()


def decode_state(content: bytes) -> RunState:
    """Undoes `encode_state`. Raises `ValueError` for any other content."""
    try:
        parts = json.loads(gzip.decompress(content), object_hook=_restore_keys)
    except (gzip.BadGzipFile, EOFError, zlib.error, TypeError, RecursionError) as error:
        raise ValueError(error) from error
    parts = TypeAdapter(dict[str, Any]).validate_python(parts)
    stamps = TypeAdapter(list[_SharedStamps]).validate_python(parts.pop(_STAMPS, []))
    state = TypeAdapter(RunState).validate_python(parts)
    partitions = state.coverage.partitions
    for times_ms, keys in stamps:
        for key in keys:
            if key not in partitions:
                raise ValueError("the stamps name a partition that has no coverage")
            partitions[key] = partitions[key]._replace(stamps=times_ms)
    return state


def _take_stamps(coverage: Coverage) -> tuple[Coverage, list[_SharedStamps]]:
    """Returns the coverage without `PartitionCoverage.stamps`, and these stamps once for each broker.

    A stopped broker has a stamp for each of its partitions, and each partition refers to all of them.
    """
    shared: dict[int, _SharedStamps] = {}
    partitions = dict(coverage.partitions)
    for key, log in coverage.partitions.items():
        if log.stamps:
            shared.setdefault(id(log.stamps), _SharedStamps(log.stamps, [])).partitions.append(key)
            partitions[key] = log._replace(stamps=())
    return coverage._replace(partitions=partitions), list(shared.values())


def hide_private_parts(plan: Plan, *, is_redacted: bool) -> Plan:
    """Empties the path of each file that cannot be read again without a secret, or whose path must not be stored."""
    is_secret = cache(has_credentials)

    def is_private(path: str) -> bool:
        has_secret = get_kind(path) is PlaceKind.REMOTE and is_secret(
            RemotePlace.decode(path).address
        )
        return is_redacted or has_secret or path in plan.payload_readers

    files = tuple(replace(file, path="") if is_private(file.path) else file for file in plan.files)
    log_dirs = tuple(map(_drop_unknown_notes, plan.log_dirs))
    stores = tuple(store._replace(path="") if is_redacted else store for store in plan.stores)
    return replace(plan, files=files, log_dirs=log_dirs, payload_readers={}, stores=stores)


def _drop_unknown_notes(log_dir: LogDir) -> LogDir:
    """A manifest may have further keys, which nothing reads and redaction does not know."""
    if (manifest := log_dir.manifest) is None:
        return log_dir
    declared_fields = {name: getattr(manifest, name) for name in type(manifest).model_fields}
    return replace(log_dir, manifest=type(manifest)(**declared_fields))


@cache
def list_fields() -> dict[str, list[str]]:
    """Returns the fields of each named tuple and data class in the state, by the name of the class."""
    fields: dict[str, list[str]] = {}
    hints: list[Any] = [RunState]
    while hints:
        hint = hints.pop()
        hints += get_args(hint)
        if (is_dataclass(hint) or hasattr(hint, "_fields")) and hint.__name__ not in fields:
            types = get_type_hints(hint)
            fields[hint.__name__] = list(types)
            hints += types.values()
    return fields


def _encode_in_pieces(value: Any) -> Iterator[str]:
    """Yields the JSON of a value. For a large cluster, the whole text would take more memory than the state itself."""
    value = _convert(value) if is_dataclass(value) else _spell_out_keys(value)
    if hasattr(value, "_asdict"):
        value = value._asdict()
    if isinstance(value, dict):
        yield "{"
        for number, (key, item) in enumerate(value.items()):
            yield f"{',' if number else ''}{_dump(str(key))}:"
            yield from _encode_in_pieces(item)
        yield "}"
    elif isinstance(value, list | tuple):
        yield "["
        for start in range(0, len(value), _ROWS_AT_ONCE):
            yield ("," if start else "") + _dump(value[start : start + _ROWS_AT_ONCE])[1:-1]
        yield "]"
    else:
        yield _dump(value)


def _dump(value: Any) -> str:
    return json.dumps(value, default=_convert, separators=(",", ":"), check_circular=False)


def _convert(value: Any) -> Any:
    if is_dataclass(value):
        row = {name: getattr(value, name) for name in value.__dataclass_fields__}
        if dict in map(type, row.values()):
            return {name: _spell_out_keys(item) for name, item in row.items()}
        return row
    if isinstance(value, BaseModel):
        return value.model_dump()
    if isinstance(value, np.generic):
        return value.item()
    if isinstance(value, frozenset):
        return sorted(value)
    raise TypeError(f"{type(value).__name__} cannot be stored for a later step")


def _spell_out_keys(value: Any) -> Any:
    if type(value) is dict and isinstance(next(iter(value), None), tuple):
        return {_PAIRS: list(value.items())}
    return value


def _restore_keys(mapping: dict[str, Any]) -> Any:
    if len(mapping) == 1 and isinstance(pairs := mapping.get(_PAIRS), list):
        return {tuple(key): value for key, value in pairs}
    return mapping
