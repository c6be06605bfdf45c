"""What a fetch notes under the key `fetch` of each broker's `copy.json`."""

import json
import zlib
from collections.abc import Callable, Iterable
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BaseModel, Field, ValidationError

from pipeline.bronze.inputs.group_positions import GroupPosition
from pipeline.bronze.inputs.served_offsets import CoordinatorAnswers, PartitionNumber
from pipeline.model.text import format_count, plural, sanitise
from pipeline.wire.errors import WireError

LOG_STATE = "fetched.json"
"""The file in a partition's folder from which the next fetch continues."""
_ANSWERS = ("served_offsets", "positions")
"""These keys have a checksum."""
Cut = Literal["since", "tiered"]
Change = Literal["truncated", "re-created", "compacted", "doubled", "outdated"]
_Text = Annotated[str, AfterValidator(sanitise)]
_Int32 = Annotated[int, Field(ge=-1, lt=1 << 31)]
_Offset = Annotated[int, Field(ge=-1, lt=1 << 63)]


class FetchedLog(BaseModel, frozen=True):
    """A replica that was fetched up to the high watermark.

    Attributes:
        end_offset: The copy has every batch below this offset. Earlier versions did not check that, and left it out.
        started_offset: With `--scope topics`, what lies from here on was written after the copy's `started_ms`.
        noted_offset: For a coordinator's log, its end before the end of any other log was taken. Releases up to 1.7.0
            did not store it.
        may_be_former_leader: After the fetch, a follower did not confirm the epoch of its leader.
        cut: Why `start_offset` lies above the log start.
        change: What had happened to the log, so that it was fetched anew.
        has_broker_damage: The broker has sent an offset twice, or a damaged batch that was stored with its payloads.
            A `.headers` file marks damaged batches itself.
        has_grown: Its high watermark moved before the fetch ended, or could not be asked for again.
        may_skip_offsets: The service may use an offset for each transaction without serving it, as Redpanda does.
        leader, leader_epoch, replicas, isr: The partition when the fetch began.
        abort_checksums: The checksum of each `.aborts` file, by its base offset.
    """

    start_offset: _Offset
    end_offset: _Offset | None = None
    started_offset: _Offset | None = None
    noted_offset: _Offset | None = None
    may_be_former_leader: bool = False
    cut: Cut | None = None
    change: Change | None = None
    has_broker_damage: bool = False
    has_grown: bool = False
    may_skip_offsets: bool = False
    leader: _Int32 | None = None
    leader_epoch: _Int32 = -1
    replicas: tuple[_Int32, ...] = ()
    isr: tuple[_Int32, ...] = ()
    abort_checksums: dict[int, int] | None = None


class Failure(BaseModel, frozen=True):
    """A partition, or a whole topic, that was not fetched. Only `detail` may name a host."""

    topic: _Text
    partition: int | None
    cause: _Text
    detail: _Text = ""
    is_denied: bool = False


class FetchNotes(BaseModel, frozen=True):
    """`logs`, `served_offsets` and the settings are those of one broker. All else is about the cluster.

    Attributes:
        logs: By topic and partition.
        topic_settings: Those in effect for each topic of `logs`, if the cluster showed them.
        inherited_settings: Which of these are not set on the topic itself. A topic is absent if that is not known,
            as in all copies of 1.2.0 and earlier.
        limits: What could not be read, although the copy is complete without it. They name no topic and no host.
        topics: The patterns of --topics.
        partition_counts: Of each topic that was to be fetched.
        are_coordinators_idle: No coordinator wrote from before the first end offset was noted until the fetch ended.
        served_offsets: By partition of `__consumer_offsets`. Releases up to 1.4.0 did not store them.
        is_throttled: A quota has made the fetch wait.
        is_topic_scope: The fetch had `--scope topics`. Only then does it note the next two.
        positions: The answers for each group, the oldest first.
        absent_topics: Those that were asked for by name, and do not exist.
    """

    logs: dict[_Text, dict[int, FetchedLog]] = {}
    topic_settings: dict[_Text, dict[_Text, _Text]] = {}
    inherited_settings: dict[_Text, list[_Text]] = {}
    broker_settings: dict[_Text, _Text] = {}
    limits: list[_Text] = []
    topics: _Text | None = None
    partition_counts: dict[_Text, Annotated[int, Field(ge=0, le=1_000_000)]] = {}
    failures: list[Failure] = []
    are_coordinators_idle: bool = False
    served_offsets: dict[PartitionNumber, CoordinatorAnswers] = {}
    is_throttled: bool = False
    is_topic_scope: bool = False
    positions: dict[str, Annotated[list[GroupPosition], Field(min_length=1)]] = {}
    absent_topics: list[_Text] = []

    def get_log(self, topic: str, partition: int) -> FetchedLog | None:
        return self.logs.get(topic, {}).get(partition)

    def to_stored(self) -> dict[str, Any]:
        """Adds a checksum, because one changed letter in a group's name would prove that it was forgotten."""
        stored = self.model_dump(mode="json", exclude_defaults=True)
        for key in _ANSWERS:
            if key in stored:
                stored[f"{key}_checksum"] = _compute_checksum(stored[key])
        return stored

    def redact(
        self, rename: Callable[[str], str], rename_group: Callable[[str], str]
    ) -> FetchNotes:
        """Renames the topics and groups, and leaves out hosts and patterns."""
        return FetchNotes(
            logs={rename(topic): logs for topic, logs in self.logs.items()},
            topic_settings={rename(topic): rows for topic, rows in self.topic_settings.items()},
            inherited_settings={
                rename(topic): names for topic, names in self.inherited_settings.items()
            },
            broker_settings=self.broker_settings,
            limits=self.limits,
            topics=self.topics and "***",
            partition_counts={rename(name): count for name, count in self.partition_counts.items()},
            failures=[
                failure.model_copy(update={"topic": rename(failure.topic), "detail": ""})
                for failure in self.failures
            ],
            are_coordinators_idle=self.are_coordinators_idle,
            served_offsets={
                number: answers.redact(rename, rename_group)
                for number, answers in self.served_offsets.items()
            },
            is_throttled=self.is_throttled,
            is_topic_scope=self.is_topic_scope,
            positions={
                rename_group(group): [answer.redact(rename) for answer in answers]
                for group, answers in self.positions.items()
            },
            absent_topics=list(map(rename, self.absent_topics)),
        )


def check_served_offsets(stored: dict[str, Any]) -> None:
    """Raises `WireError` if the answers have changed since `FetchNotes.to_stored`."""
    for key in _ANSWERS:
        if stored.get(f"{key}_checksum") not in (None, _compute_checksum(stored.get(key))):
            raise WireError(
                f"fetch.{key} has a wrong checksum, so the file was changed after the fetch. Copy the file again, or "
                "fetch into an empty folder",
                "io",
            )


def _compute_checksum(value: object) -> int:
    return zlib.crc32(json.dumps(value, sort_keys=True, separators=(",", ":")).encode())


class _NotedEnd(BaseModel):
    end_offset: int


def read_noted_end(data: bytes) -> int:
    """Returns the offset from `fetched.json` at which the fetch meant to end, or raises `WireError`."""
    try:
        return _NotedEnd.model_validate_json(data).end_offset
    except ValidationError:
        raise WireError(
            "its content is not in the format that fetch writes. Run fetch again", "io"
        ) from None


def describe_lagging_replicas(count: int, brokers: Iterable[int]) -> str:
    """Returns the note about the replicas that the check for hangs does not ask."""
    ids = [str(broker) for broker in sorted(set(brokers))]
    place = f" ({plural(len(ids), 'broker')} {', '.join(ids)})" if ids else ""
    verb = plural(count, "was", "were")
    return f"{format_count(count, 'replica')} outside the ISR{place} {verb} not checked for hangs."
