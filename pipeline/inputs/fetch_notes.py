"""What a fetch notes under the key `fetch` of each broker's `copy.json`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Literal

from pydantic import AfterValidator, BaseModel, Field

from pipeline.model.text import sanitise

LOG_STATE = "fetched.json"
"""The file in a partition's folder from which the next fetch continues. The audit does not read it."""
Cut = Literal["since", "tiered"]
Change = Literal["truncated", "re-created", "compacted"]
_Text = Annotated[str, AfterValidator(sanitise)]


class FetchedLog(BaseModel, frozen=True):
    """A replica that was fetched up to the high watermark.

    Attributes:
        cut: Why `start_offset` lies above the log start.
        change: What had happened to the log, so that it was fetched anew.
        has_grown: Its high watermark moved before the fetch ended, or could not be asked for again.
    """

    start_offset: int
    cut: Cut | None = None
    change: Change | None = None
    has_grown: bool = False


class Failure(BaseModel, frozen=True):
    """A partition, or a whole topic, that was not fetched. Only `detail` may name a host."""

    topic: _Text
    partition: int | None
    cause: _Text
    detail: _Text = ""


class FetchNotes(BaseModel, frozen=True):
    """`logs` are those of one broker, by topic and partition. All else is about the cluster.

    Attributes:
        topics: The patterns of --topics.
        partition_counts: Of each topic that was to be fetched.
        are_coordinators_idle: No coordinator wrote from before the first end offset was noted until the fetch ended.
    """

    logs: dict[_Text, dict[int, FetchedLog]] = {}
    topics: _Text | None = None
    partition_counts: dict[_Text, Annotated[int, Field(ge=0, le=1_000_000)]] = {}
    failures: list[Failure] = []
    are_coordinators_idle: bool = False

    def get_log(self, topic: str, partition: int) -> FetchedLog | None:
        return self.logs.get(topic, {}).get(partition)

    def redact(self, rename: Callable[[str], str]) -> FetchNotes:
        """Renames the topics, and leaves out hosts and patterns."""
        return FetchNotes(
            logs={rename(topic): logs for topic, logs in self.logs.items()},
            topics=self.topics and "***",
            partition_counts={rename(name): count for name, count in self.partition_counts.items()},
            failures=[
                failure.model_copy(update={"topic": rename(failure.topic), "detail": ""})
                for failure in self.failures
            ],
            are_coordinators_idle=self.are_coordinators_idle,
        )
