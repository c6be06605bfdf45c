"""Compares decoded records with their printed sizes, and infers the versions that older tools do not print."""

from pipeline.wire.dump_text.keyed import Entry
from pipeline.wire.internal_topics.group_offsets import OffsetCommit
from pipeline.wire.internal_topics.keyed import Decoded
from pipeline.wire.internal_topics.txn_state import TxnEntry
from schemas.codes import TransactionState

_FIXED_BYTES = 33
"""The fields that every `TransactionLogValue` has, apart from its partitions."""
_VERSION_TAG_BYTES = 4
_MAX_LETTER_BYTES = 4
_REPLACED = "\ufffd"


def has_wrong_key_size(entry: Entry, printed: int | None) -> bool:
    """Whether the names in a decoded key differ from those that the log holds, judging by the key's printed size."""
    names, fixed_size = _describe_key(entry)
    if printed is None or names is None:
        return False
    return _REPLACED in names or printed != fixed_size + len(names.encode("utf-8", "replace"))


def has_lost_letters(entry: Entry, printed: int | None) -> bool:
    """Whether an encoding other than UTF-8 explains a wrong key size.

    Java prints `?` for a letter that the locale lacks. Other code pages leave other signs outside ASCII.
    """
    names, fixed_size = _describe_key(entry)
    if printed is None or names is None:
        return False
    unclear_count = sum(letter == "?" or not letter.isascii() for letter in names)
    unclear_bytes = printed - fixed_size - (len(names) - unclear_count)
    return 0 < unclear_bytes <= _MAX_LETTER_BYTES * unclear_count


def _describe_key(entry: Entry) -> tuple[str | None, int]:
    """Returns the names in a key, and the size of its other fields."""
    if isinstance(entry, TxnEntry):
        return entry.transactional_id, 4
    if isinstance(entry, OffsetCommit):
        return entry.group_id + entry.topic, 10
    return None, 0


def restore_version(entry: TxnEntry, value_size: int | None) -> TxnEntry | None:
    """Fills in the versions from the size of the value. Returns None if no version has that size.

    Decoders before 4.1 print neither version. Version 1 of the value has shorter lengths, and a tag if the client uses
    transaction version 2 (KIP-890).
    """
    counts: dict[str, int] = {}
    for topic, _ in entry.partitions:
        counts[topic] = counts.get(topic, 0) + 1
    content = _FIXED_BYTES + sum(map(len, counts)) + 4 * len(entry.partitions)
    if value_size == content + 4 + 6 * len(counts):
        return entry
    lengths = (len(counts), *map(len, counts), *counts.values())
    length_bytes = sum(((length + 1).bit_length() + 6) // 7 for length in lengths)
    flexible = content + length_bytes + len(counts) + 1
    if value_size == flexible:
        return entry._replace(value_version=1)
    if value_size == flexible + _VERSION_TAG_BYTES:
        return entry._replace(value_version=1, client_transaction_version=2)
    return None


class InferredVersions:
    """Infers the transaction version where the sizes do not show it.

    Only version 2 (KIP-890) bumps the epoch with a commit, so an id that does this once has version 2.
    """

    def __init__(self) -> None:
        self._ongoing: dict[str, tuple[int, int]] = {}
        self._version_2_ids: set[str] = set()

    def fill_in(self, entries: Decoded[Entry]) -> Decoded[Entry]:
        """Takes the next records of a log."""
        for _, _, entry in entries:
            if not isinstance(entry, TxnEntry) or entry.value_version != 0:
                continue
            name = entry.transactional_id
            state = entry.state
            if state == TransactionState.ONGOING:
                self._ongoing[name] = (entry.producer_id, entry.producer_epoch)
            elif state == TransactionState.PREPARE_COMMIT and (
                self._ongoing.get(name) == (entry.producer_id, entry.producer_epoch - 1)
            ):
                self._version_2_ids.add(name)
        if not self._version_2_ids:
            return entries
        return [
            (index, offset, entry._replace(value_version=1, client_transaction_version=2))
            if isinstance(entry, TxnEntry)
            and entry.value_version == 0
            and entry.transactional_id in self._version_2_ids
            else (index, offset, entry)
            for index, offset, entry in entries
        ]
