"""Reads from the settings of a changelog what kind of store it has, and whether they endanger it."""

import re
from collections.abc import Collection, Iterable

from pipeline.bronze.inputs.fetch_notes import FetchNotes
from pipeline.bronze.inputs.store_folder import StoreFolder
from pipeline.replay.cluster_history import ClusterHistory, Setting
from pipeline.wire.internal_topics.metadata_records import UNCLEAN_ELECTION
from schemas.codes import INTERNAL_TOPICS
from schemas.streams import Deletion, StoreKind

CLEANUP_POLICY = "cleanup.policy"
TIMESTAMP_TYPE = "message.timestamp.type"
_RETENTION_MS = "retention.ms"
_RETENTION_BYTES = "retention.bytes"
_DAY_MS = 86_400_000
"""The default of `windowstore.changelog.additional.retention.ms`, which is added to the retention of the windows."""
_DEFAULT_RETENTION_MS = 7 * _DAY_MS
_JOIN_STORE = re.compile(r"(JOIN|OUTER)(THIS|OTHER)-\d+-store$|-(this|other)-join(-store)?$")
"""The window stores of a join of two streams have `cleanup.policy=delete` (Kafka: `StreamJoinedStoreFactory`)."""
KEY_VALUE_KINDS = (StoreKind.KEY_VALUE, StoreKind.PROBABLY_KEY_VALUE)


def list_inherited(topic: str, fetches: Iterable[FetchNotes]) -> Collection[str]:
    """Returns the settings that a fetch shows for a topic, but that do not count as set on it.

    If the fetch did not note that, a retention counts as inherited if it is Kafka's default or that of the internal
    topics, on which Kafka sets none. The timestamp type then shows nothing, so no finding is proven by this guess.
    """
    defaults = {str(_DEFAULT_RETENTION_MS), None}
    retention = None
    for notes in fetches:
        if topic in notes.inherited_settings:
            return notes.inherited_settings[topic]
        settings = notes.topic_settings
        defaults |= {settings.get(name, {}).get(_RETENTION_MS) for name in INTERNAL_TOPICS}
        retention = settings.get(topic, {}).get(_RETENTION_MS, retention)
    return (TIMESTAMP_TYPE, _RETENTION_MS) if retention in defaults else (TIMESTAMP_TYPE,)


class TopicHistory:
    """What the input says about the settings of a topic.

    Args:
        inherited: See `list_inherited`. `__cluster_metadata` has only the settings of the topic itself.
    """

    def __init__(
        self,
        history: ClusterHistory,
        topic: str,
        settings: list[Setting],
        inherited: Collection[str] = (),
    ) -> None:
        live = history.live_topics.get(topic)
        changes = [row for row in settings if live and row.offset >= live.offset]
        self.settings = {row.name: row.value for row in changes}
        self._own = {
            name: value for name, value in self.settings.items() if value and name not in inherited
        }
        first = {
            row.name: row.value for row in changes if live and row.timestamp_ms == live.timestamp_ms
        }
        self._first_own = {
            name: value for name, value in first.items() if value and name not in inherited
        }
        # A fetch shows no setting at all if it lacks the permission.
        self._is_known = live is not None and bool(changes or not inherited)
        self._policies = [
            _split_policy(first.get(CLEANUP_POLICY)),
            *(_split_policy(row.value) for row in changes if row.name == CLEANUP_POLICY),
        ]

    @property
    def is_deleting(self) -> bool:
        return "delete" in self._policies[-1]

    @property
    def has_streams_settings(self) -> bool:
        """Kafka Streams sets both on every topic that it creates (Kafka: `InternalTopicConfig` and its subclasses)."""
        return self._first_own.keys() >= {CLEANUP_POLICY, TIMESTAMP_TYPE}

    def classify_deletion(self, log_start_offset: int) -> Deletion:
        """A start that has moved shows that an inherited policy has `delete` (Kafka: `deleteRecordsOnLeader`)."""
        retention_ms = _parse_number(self._own.get(_RETENTION_MS)) or 0
        if self._policies[-1] == {"compact", "delete"} and retention_ms > 0:
            return Deletion.TIME_TO_LIVE
        inherits_delete = self._is_known and log_start_offset > 0 and not all(self._policies)
        if inherits_delete or any("delete" in policy for policy in self._policies):
            return Deletion.ALLOWED
        return Deletion.NOT_SHOWN

    def infer_kind(self) -> StoreKind:
        """Kafka Streams creates the changelog of a window store with `retention.ms`, and that of others without.

        A topic that someone else created may lack it although its store has windows. An application may shorten
        the retention of its windows' changelog, so a short one alone shows no key-value store.
        """
        if not self._is_known:
            return StoreKind.UNKNOWN
        if all(policy == {"compact"} for policy in self._policies):
            return StoreKind.KEY_VALUE
        retention_ms = _parse_number(self._first_own.get(_RETENTION_MS))
        if retention_ms is None:
            return (
                StoreKind.KEY_VALUE if self.has_streams_settings else StoreKind.PROBABLY_KEY_VALUE
            )
        is_short = 0 < retention_ms < _DAY_MS
        if self.has_streams_settings and self._policies[0] == {"compact", "delete"}:
            return StoreKind.UNKNOWN if is_short else StoreKind.SEGMENTED
        if self._policies[0] == {"compact"} or is_short:
            return StoreKind.PROBABLY_KEY_VALUE
        return StoreKind.UNKNOWN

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
    """Goes by the store's folders if there are any, and else by the settings. Its name is the last resort."""
    kinds = {folder.kind for folder in folders} - {StoreKind.UNKNOWN}
    if len(kinds) == 1:
        return kinds.pop()
    kind = history.infer_kind()
    is_join = kind is not StoreKind.KEY_VALUE and _JOIN_STORE.search(store or "")
    return StoreKind.SEGMENTED if is_join else kind
