"""Reads `copy.json`, in which `collect` and `fetch` say when and how completely they copied a log directory."""

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Annotated, Any, Literal

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from pipeline.bronze.inputs.fetch_notes import FetchNotes, check_served_offsets
from pipeline.collect import MANIFEST, VERSION
from pipeline.model.text import sanitise
from pipeline.wire.errors import WireError

_TimeMs = Annotated[int, Field(ge=0, lt=1 << 44)]


class _Versioned(BaseModel):
    model_config = ConfigDict(extra="allow", frozen=True)

    format: Literal["kafka-transaction-audit copy"]
    version: int


class Manifest(_Versioned):
    """The fields of docs/reference/copy-format.md."""

    method: Literal["collect", "fetch"]
    started_ms: _TimeMs
    finished_ms: _TimeMs | None
    is_live: bool
    problems: list[tuple[str, str]] = []
    files: dict[str, int] = {}
    fetch: FetchNotes | None = None

    @property
    def extra(self) -> dict[str, Any]:
        return self.model_extra or {}

    def list_flaws(self, sizes: Mapping[str, int]) -> Iterator[tuple[str, str]]:
        """Yields the name and the flaw of each file that is not as it should be, given the files that are there.

        A partition that was removed from the copy as a whole is left to the checkpoints, as in any other copy.
        """
        if self.finished_ms is None:
            yield (
                MANIFEST,
                (
                    f"{self.method} has not finished, so the copy is incomplete. If "
                    f"{self.method} is no longer running, run it again"
                ),
            )
            return
        yield from ((sanitise(name), sanitise(why)) for name, why in self.problems)
        folders = {name.rpartition("/")[0] for name in sizes}
        for name, size in self.files.items():
            if name.rpartition("/")[0] in folders and sizes.get(name) != size:
                change = f"now has {sizes[name]:,} bytes" if name in sizes else "is now missing"
                yield (
                    sanitise(name),
                    f"{self.method} wrote {size:,} bytes, but the file {change}. Copy it again",
                )


def read_manifest(data: bytes) -> Manifest:
    try:
        if (version := _Versioned.model_validate_json(data).version) > VERSION:
            raise WireError(
                f"it has copy format {version}, which is newer than this version "
                "can read. Upgrade kafka-transaction-audit",
                "bad_version",
            )
        manifest = Manifest.model_validate_json(data)
    except ValidationError:
        raise WireError(
            "its content is not in the format that collect and fetch write. Copy the file again",
            "io",
        ) from None
    if manifest.fetch and (manifest.fetch.served_offsets or manifest.fetch.positions):
        check_served_offsets(json.loads(data)["fetch"])
    return manifest


def find_copy_started_ms(manifests: Iterable[Manifest | None]) -> int | None:
    """Returns when copying began, if every log directory was copied from a running broker and says when."""
    times = []
    for manifest in manifests:
        if manifest is None or not manifest.is_live or manifest.finished_ms is None:
            return None
        times.append(manifest.started_ms)
    return min(times, default=None)
