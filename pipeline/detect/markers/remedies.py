"""What to do about records that a marker has ended with the wrong outcome."""

from typing import NamedTuple

from pipeline.detect.common.rows import PartitionTxnRow
from schemas.codes import OFFSETS_TOPIC


class Remedy(NamedTuple):
    """What became of records that the wrong marker ended, and what to do in each situation."""

    fate: str
    while_open: str
    after_end: str
    for_offsets: str

    def choose_repair(self, txn: PartitionTxnRow) -> str:
        return self.for_offsets if txn.topic == OFFSETS_TOPIC else self.after_end


REMEDIES = {
    True: Remedy(
        fate="are committed permanently",
        while_open="Let the application commit the rest of the transaction.",
        after_end="Correct what consumers did with these records. No marker can hide them any more.",
        for_offsets="Check the committed offsets of this application's groups. They may skip records that were "
        "never processed.",
    ),
    False: Remedy(
        fate="are permanently hidden from read_committed consumers",
        while_open="Let the application abort the rest of the transaction, and then send all its records again.",
        after_end="Send these records again. A read_uncommitted consumer can still read them.",
        for_offsets="Check the committed offsets of this application's groups. They continue from older offsets "
        "and process records again.",
    ),
}
"""By whether the wrong marker is a COMMIT."""
