"""Pseudonyms of transactional ids, groups, members and folders: the same for the same name and key.

They use HMAC-SHA256 with a secret key, so that nobody without the key can try likely names. An id keeps what the rules
need: its application is recognised as before, and it belongs to the same partition of `__transaction_state`.
"""

import hmac
import re
from collections.abc import Collection, Iterator
from functools import lru_cache
from itertools import pairwise, product

from pipeline.replay.application import locate_application
from pipeline.replay.coordinator.transaction_state import LIST_SEPARATOR, PARTITION_SEPARATOR
from pipeline.wire.log_dir import parse_file, parse_name, partition_for

_SHAPES = re.compile(
    r"(?P<uuid>[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12})"
    r"|(?P<hex>[0-9a-f]{32})|(?P<long>\d{5,})|(?P<short>\d{1,4})|(?P<word>[^-_.\d]+)|(?P<mark>[-_.])"
)
_STREAMS_TOPIC = re.compile(
    r"(?P<name>.+)-(?P<what>changelog|repartition|subscription-(?:registration|response)-topic"
    r"|KTABLE-FK-JOIN-SUBSCRIPTION-(?:REGISTRATION|RESPONSE)-\d+-topic)"
)
"""Topics that Kafka Streams names `<application.id>-...`, and an application.id is a group."""
_PARTITION_FILE = "partition.metadata"
_ENDING = 4
_UUID_CUTS = (0, 8, 12, 16, 20, 32)
_DIGITS = "0123456789"
_LETTERS = "ghijklmnopqrstuvwxyz"
_FILES = frozenset(
    {
        "cleaner-offset-checkpoint", "leader-epoch-checkpoint", "log-start-offset-checkpoint",
        "meta.properties", "partition.metadata", "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint", ".kafka_cleanshutdown",
    }
)  # fmt: skip


def is_private_topic(topic: str) -> bool:
    """Whether `Pseudonyms.topic` replaces the name."""
    return _STREAMS_TOPIC.fullmatch(topic) is not None


class Pseudonyms:
    """Gives each name its pseudonym.

    Args:
        key: The secret.
        pattern: `health.application_pattern` of the settings.
        counts: The partition counts of `__transaction_state` under which an id has to keep its partition.
    """

    def __init__(
        self, key: bytes, pattern: str | None = None, counts: Collection[int] = ()
    ) -> None:
        self._key = key
        self._pattern = pattern
        self.counts = tuple(sorted(set(counts)))
        self.transactional_id = lru_cache(maxsize=1 << 16)(self._hide_transactional_id)
        self.name = lru_cache(maxsize=1 << 16)(self._hide_name)

    def __reduce__(self) -> tuple[type[Pseudonyms], tuple[object, ...]]:
        """Leaves the caches out when the object is sent to a task."""
        return Pseudonyms, (self._key, self._pattern, self.counts)

    def key_name(self) -> str:
        """Returns a name that distinguishes keys without revealing them."""
        return self._digest("the key itself", 8)

    def number(self, original: int) -> int:
        """Returns a signed 64-bit number in place of a hash that likely names could be tried against."""
        return int.from_bytes(bytes.fromhex(self._digest(str(original), 16)), "big", signed=True)

    def _digest(self, text: str, digits: int) -> str:
        data = text.encode("utf-8", "surrogatepass")
        return hmac.digest(self._key, data, "sha256").hex()[:digits]

    def _hide_name(self, text: str) -> str:
        """Hides the name of a group, a member or an application."""
        return f"id{self._digest(text, 16)}" if text else ""

    def _hide_transactional_id(self, text: str) -> str:
        """Hides an id, but keeps the form by which its application is recognised."""
        if not text:
            return ""
        application_span = locate_application(text, self._pattern)
        if application_span is None:
            return self._keep_partition(text, self.name(text), _LETTERS)
        start, end, is_configured = application_span
        name = self.name(text[start:end])
        if is_configured:
            return self._keep_partition(text, f"{name}-{self._hide_number(text)}", _DIGITS)
        if end == len(text):
            return self._keep_partition(text, text[:start] + name, _LETTERS)
        rest = "".join(self._hide_part(part) for part in _SHAPES.finditer(text, end))
        last = "" if _ends_in_number(text, end) else "."
        return self._keep_partition(text, text[:start] + name + rest + last, _DIGITS)

    def _hide_number(self, text: str) -> str:
        return str(10**17 + int(self._digest(text, 14), 16))

    def _hide_part(self, part: re.Match[str]) -> str:
        kind = part.lastgroup
        text = part[0]
        if kind == "uuid":
            digest = self._digest(text, 32)
            cuts = pairwise(_UUID_CUTS)
            return "-".join(digest[start:end] for start, end in cuts)
        if kind == "hex":
            return self._digest(text, 32)
        if kind == "long":
            return self._hide_number(text)
        return f"id{self._digest(text, 8)}" if kind == "word" else text

    def _keep_partition(self, text: str, pseudonym: str, alphabet: str) -> str:
        """Adds an ending that leaves the id in its partition of `__transaction_state`."""
        partitions = [partition_for(text, count) for count in self.counts]
        for ending in _generate_endings(alphabet):
            candidate = pseudonym + ending
            if [partition_for(candidate, count) for count in self.counts] == partitions:
                return candidate
        return pseudonym + alphabet[0] * _ENDING

    def process_id(self, text: str) -> str:
        """Hides the id of a Kafka Streams process in the same way as inside its transactional ids."""
        part = _SHAPES.fullmatch(text)
        return self._hide_part(part) if part and part.lastgroup == "uuid" else self.name(text)

    def topic(self, text: str) -> str:
        """Topics keep their names, except for those that Kafka Streams named after a group."""
        match = _STREAMS_TOPIC.fullmatch(text)
        return f"{self.name(match['name'])}-{match['what']}" if match else text

    def partitions(self, text: str) -> str:
        """Hides the topics in a value of `bronze.txn_state.partitions`."""
        entries = (entry.partition(PARTITION_SEPARATOR) for entry in text.split(LIST_SEPARATOR))
        names = (self.topic(topic) + separator + number for topic, separator, number in entries)
        return LIST_SEPARATOR.join(sorted(names))

    def path(self, text: str) -> str:
        """Hides a path below the input, because it may name hosts. Kafka's own names stay."""
        parts = re.split(r"([/!])", text)
        after = [*parts[2::2], ""]
        parts[::2] = [
            self.folder(part) if _is_in_partition(following) else self._hide_component(part)
            for part, following in zip(parts[::2], after, strict=True)
        ]
        return "".join(parts)

    def partition_path(self, text: str) -> str:
        """Hides the path of a partition's directory below the input."""
        return self.path(f"{text}/{_PARTITION_FILE}").removesuffix(f"/{_PARTITION_FILE}")

    def folder(self, text: str) -> str:
        """Hides the name of a partition's directory."""
        partition = parse_name(text)
        if partition is None:
            return self._hide_component(text)
        return self.topic(partition.topic) + text[len(partition.topic) :]

    def _hide_component(self, text: str) -> str:
        if text in ("", ".") or text in _FILES or parse_file(text) is not None:
            return text
        return f"d{self._digest(text, 8)}"


def _is_in_partition(file: str) -> bool:
    return file in (_PARTITION_FILE, "leader-epoch-checkpoint") or parse_file(file) is not None


def _generate_endings(alphabet: str) -> Iterator[str]:
    lengths = (_ENDING, _ENDING + 1, _ENDING + 2)
    return ("".join(ending) for length in lengths for ending in product(alphabet, repeat=length))


def _ends_in_number(text: str, start: int) -> bool:
    """Whether what follows the application ends in a number, and not in a UUID."""
    return [part.lastgroup for part in _SHAPES.finditer(text, start)][-1] in ("long", "short")
