"""Reads from the settings of a changelog what kind of store it has, and whether they endanger it."""

from __future__ import annotations

import re
from collections.abc import Collection

from pipeline.inputs.store_folder import StoreFolder
from pipeline.replay.cluster_history import ClusterHistory, Setting
from pipeline.wire.internal_topics.metadata_records import UNCLEAN_ELECTION
from schemas.streams import StoreKind

CLEANUP_POLICY, TIMESTAMP_TYPE = "cleanup.policy", "message.timestamp.type"
_RETENTION_MS, _RETENTION_BYTES = "retention.ms", "retention.bytes"
_DAY_MS = 86_400_000
"""The default of `windowstore.changelog.additional.retention.ms`, which is added to the retention of the windows."""
_DEFAULT_RETENTION_MS = 7 * _DAY_MS
_JOIN_STORE = re.compile(r"(JOIN|OUTER)(THIS|OTHER)-\d+-store$|-(this|other)-join(-store)?$")
"""The window stores of a join of two streams have `cleanup.policy=delete` (Kafka: `StreamJoinedStoreFactory`)."""
KEY_VALUE_KINDS = (StoreKind.KEY_VALUE, StoreKind.PROBABLY_KEY_VALUE)


class TopicHistory:
    """What the input says about the settings of a topic, and about earlier topics of its name."""

    def __init__(self, history: ClusterHistory, topic: str, settings: list[Setting]) -> None:
        self._live = history.live_topics.get(topic)
        self._changes = [row for row in settings if self._live and row.offset >= self._live.offset]
        self.settings = {row.name: row.value for row in self._changes}

    @property
    def is_deleting(self) -> bool:
        return "delete" in _split_policy(self.settings.get(CLEANUP_POLICY))

    @property
    def was_ever_deleting(self) -> bool:
        """Whether retention was the only cleanup at some time."""
        policies = (row.value for row in self._changes if row.name == CLEANUP_POLICY)
        return any(_split_policy(policy) == {"delete"} for policy in policies)

    def infer_kind(self) -> StoreKind:
        """Kafka Streams creates the changelog of a window store with `retention.ms`, and that of others without."""
        if self._live is None or not self.was_ever_deleting:
            policy = _split_policy(self.settings.get(CLEANUP_POLICY))
            return StoreKind.KEY_VALUE if policy == {"compact"} else StoreKind.UNKNOWN
        first = {
            row.name: row.value
            for row in self._changes
            if row.timestamp_ms == self._live.timestamp_ms
        }
        if _RETENTION_MS not in first:
            return StoreKind.KEY_VALUE
        retention_ms = _parse_number(first[_RETENTION_MS]) or 0
        # A running cluster shows the broker's default as a setting of the topic.
        is_default = self._live.is_snapshot and retention_ms == _DEFAULT_RETENTION_MS
        is_too_short = 0 < retention_ms < _DAY_MS
        return StoreKind.PROBABLY_KEY_VALUE if is_default or is_too_short else StoreKind.UNKNOWN

    def list_unsafe_settings(self, kind: StoreKind) -> list[str]:
        is_kept_for_ever = _parse_number(self.settings.get(_RETENTION_MS)) == -1 and (
            (_parse_number(self.settings.get(_RETENTION_BYTES)) or -1) < 0
        )
        is_unsafe = {
            CLEANUP_POLICY: kind in KEY_VALUE_KINDS and self.is_deleting and not is_kept_for_ever,
            UNCLEAN_ELECTION: (self.settings.get(UNCLEAN_ELECTION) or "").lower() == "true",
            TIMESTAMP_TYPE: (self.settings.get(TIMESTAMP_TYPE) or "").lower() == "logappendtime",
        }
        return [name for name in is_unsafe if is_unsafe[name]]


def _split_policy(policy: str | None) -> set[str]:
    return set(re.findall(r"[a-z]+", (policy or "").lower()))


def _parse_number(value: str | None) -> int | None:
    return int(value) if value and re.fullmatch(r"[-+]?[0-9]+", value) else None


def decide_kind(
    history: TopicHistory, store: str | None, folders: Collection[StoreFolder]
) -> StoreKind:
    """Goes by the store's folders if there are any, and else by its name and the settings."""
    kinds = {folder.kind for folder in folders} - {StoreKind.UNKNOWN}
    if len(kinds) == 1:
        return kinds.pop()
    if _JOIN_STORE.search(store or ""):
        return StoreKind.SEGMENTED
    kind = history.infer_kind()
    if kind is StoreKind.UNKNOWN and len(_split_policy(history.settings.get(CLEANUP_POLICY))) > 1:
        return StoreKind.SEGMENTED
    # Without the name of a store, it could be an ordinary output of the application.
    return StoreKind.PROBABLY_KEY_VALUE if kind is StoreKind.KEY_VALUE and not store else kind
