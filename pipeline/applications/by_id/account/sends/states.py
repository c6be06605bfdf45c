"""What it can mean that an acknowledged send has no readable record, and how each case is counted."""

from enum import StrEnum

from schemas.delivery import DeliveryObstacle, InputCount


class SendState(StrEnum):
    """`judgement.py` has the conditions. Of several rows with one id, the state that comes first here counts."""

    MAYBE_SAME_ID = "maybe_same_id"
    """An earlier row with its id has a record or an excuse. But another send has got its own offset."""
    PENDING = "pending"
    """It is too new for the copy, in an open transaction, or above the high watermark of a running broker."""
    BEYOND_END = "beyond_end"
    """It is older than the copy, but its offset lies beyond the end of a log that may still have been growing."""
    CONFIRMED = "confirmed"
    """An earlier run saw its record, which retention or compaction has removed since."""
    UNDATED_AND_CUT = "undated_and_cut"
    """Records were removed from a topic, and nothing shows whether the send is that old."""
    MAYBE_REMOVED = "maybe_removed"
    """Its offset is gone, or an offset that can have held it. `excused_sends.py` decides the latter."""
    BEFORE_TOPIC = "before_topic"
    """It is more than `max_delay` older than the creation of its topic."""
    SHARED_OFFSET = "shared_offset"
    """Its offset is gone, and a later send was acknowledged with it too. The offset excuses only one of them."""
    NOT_WHOLE = "not_whole"
    """The copy may lack a part of a log that it can be in."""
    UNDECODED = "undecoded"
    """It may be a record whose id cannot be read."""
    MAYBE_TOMBSTONE = "maybe_tombstone"
    TOMBSTONE = "tombstone"
    """Its offset holds a record without a value, and the id is in the value."""
    HALF_WRITTEN = "half_written"
    """Its row is the last of a file, and has no line end."""
    UNMATCHED = "unmatched"
    """Not one send has a record, so a wrong declaration is more likely than the loss of all."""
    UNDATED = "undated"
    """Nothing shows that it was sent before the copy."""
    COPIED_EARLY = "copied_early"
    """It is old enough, but a log may have been copied before it was sent."""
    MAYBE_FORMER_TOPIC = "maybe_former_topic"
    """It is older than all that shows that its topic existed. Only the user can know whether it did."""
    WAITING = "waiting"
    """It is a row of an outbox, whose relay may only have stopped or be behind."""
    MAYBE_OTHER_SPELLING = "maybe_other_spelling"
    """A record that belongs to no send may be this one, with another spelling of its id."""
    LOST = "lost"

    @property
    def counted_as(self) -> InputCount:
        return _COUNTS.get(self, InputCount.UNCHECKED)


_COUNTS = {
    SendState.PENDING: InputCount.PENDING,
    SendState.WAITING: InputCount.PENDING,
    SendState.CONFIRMED: InputCount.ARRIVED,
    SendState.MAYBE_SAME_ID: InputCount.MISSING,
    SendState.SHARED_OFFSET: InputCount.MISSING,
    SendState.UNDATED: InputCount.MISSING,
    SendState.MAYBE_FORMER_TOPIC: InputCount.MISSING,
    SendState.MAYBE_OTHER_SPELLING: InputCount.MISSING,
    SendState.LOST: InputCount.MISSING,
}
_NAME_TIME = "Name a column with a time and its zone in the setting time"
DOUBTS = {
    SendState.UNDECODED: (DeliveryObstacle.NOT_DECODED, "{undecoded}"),
    SendState.NOT_WHOLE: (
        DeliveryObstacle.NOT_COPIED,
        "the copy may lack a partition or a part of one, or has it only from a replica that may be out of sync. "
        "Audit the cluster itself, or a copy of all brokers",
    ),
    SendState.BEYOND_END: (
        DeliveryObstacle.NOT_COPIED,
        "the acknowledged offsets lie beyond the end of the copied log. Either the broker has lost that end, or the "
        "copy has. Audit the cluster itself when the partition has newer records, or a copy of stopped brokers",
    ),
    SendState.HALF_WRITTEN: (
        DeliveryObstacle.NOT_DECODED,
        "its row is the last of the file and has no line end, so it may be half written. If it is whole, add the "
        "line end",
    ),
    SendState.UNMATCHED: (
        DeliveryObstacle.NO_MATCH,
        "no other send is there either. Check that this is its output, that by names the same id on both sides, "
        "and that the producer is running",
    ),
    SendState.MAYBE_TOMBSTONE: (
        DeliveryObstacle.NOT_DECODED,
        "it has tombstones, whose id cannot be read. Name the columns partition and offset, or compare by the key. "
        "If none of the sends is a tombstone, declare tombstones: ignore",
    ),
    SendState.UNDATED_AND_CUT: (
        DeliveryObstacle.NOT_DUE,
        f"nothing shows whether retention or compaction has removed them{{wrong_times}}. {_NAME_TIME}",
    ),
    SendState.UNDATED: (
        DeliveryObstacle.NOT_DUE,
        f"nothing shows that they were sent before the copy{{wrong_times}}. {_NAME_TIME}",
    ),
    SendState.COPIED_EARLY: (
        DeliveryObstacle.NOT_COPIED,
        "its logs may have been copied too early. Give the time of the copy with --copy-started, or audit the "
        "cluster itself",
    ),
    SendState.MAYBE_OTHER_SPELLING: (
        DeliveryObstacle.AMBIGUOUS,
        "records that belong to no send may be these. Check whether the source spells their ids in another way, for "
        "example with leading zeros or in upper case",
    ),
}
"""The states that keep a run from passing. Each text continues "5 sends are not in orders, but"."""
