"""Plants indexes, snapshots and checkpoints that contradict their logs (`visibility`, `damaged_log`)."""

import struct

from tests.planting.copied import read_snapshot
from tests.planting.transactions import list_txns
from tests.support import log_layout
from tests.support.builders import COMMIT

_ABORTED = struct.Struct(">hqqqq")


def _find_largest(logs, suffix):
    """Returns the log of a user topic that has the largest file of a kind, and that file."""
    _, name, file = max(
        (file.stat().st_size, name, file)
        for name in logs.names()
        if not name[0].startswith("__")
        for file in logs.folder(*name).glob(f"*.{suffix}")
    )
    return logs.rows(*name), file


def _increase(file, position, layout, amount):
    data = bytearray(file.read_bytes())
    struct.pack_into(layout, data, position, struct.unpack_from(layout, data, position)[0] + amount)
    file.write_bytes(data)


def index_mismatch(logs):
    """An entry of an offset index points into the middle of a batch."""
    log, file = _find_largest(logs, "index")
    _increase(file, 4, ">i", 7)
    return log.expect("damaged_log/index_mismatch")


def timeindex_mismatch(logs):
    """An entry of a time index has a different time from its batch."""
    log, file = _find_largest(logs, "timeindex")
    _increase(file, 0, ">q", 1_000)
    return log.expect("damaged_log/timeindex_mismatch")


def snapshot_mismatch(logs):
    """A producer snapshot holds a sequence that its producer never wrote."""
    log, file = _find_largest(logs, "snapshot")
    entries = read_snapshot(file)
    next(entry for entry in entries if entry[2] >= 0)[2] += 3
    file.write_bytes(log_layout.snapshot(entries))
    return log.expect("damaged_log/snapshot_mismatch")


def leader_epoch_mismatch(logs):
    """`leader-epoch-checkpoint` begins an epoch ten offsets after its first batch."""
    log, _ = _find_largest(logs, "log")
    lines = (log.folder / "leader-epoch-checkpoint").read_text().splitlines()[2:]
    *earlier, (epoch, start) = [tuple(map(int, line.split())) for line in lines]
    log.write_leader_epochs([*(earlier or [(epoch - 1, start)]), (epoch, start + 10)])
    return log.expect("damaged_log/leader_epoch_mismatch")


def _read_txn_index(logs):
    """Entries are (producer id, first offset, last offset, last stable offset)."""
    log, file = _find_largest(logs, "txnindex")
    return log, file, [list(entry[1:]) for entry in _ABORTED.iter_unpack(file.read_bytes())]


def aborted_exposed(logs):
    """The last entry of a transaction index is lost."""
    log, file, entries = _read_txn_index(logs)
    producer_id, offset, _, _ = entries.pop()
    file.write_bytes(log_layout.txn_index(entries))
    return log.expect("visibility/aborted_exposed", producer_id=producer_id, first_offset=offset)


def committed_hidden(logs):
    """A transaction index lists a transaction that was committed."""
    log, file, entries = _read_txn_index(logs)
    txn = [txn for txn in list_txns(log) if log[txn.marker].outcome == COMMIT][-1]
    first, last = log[txn.data[0]].base_offset, log[txn.marker].base_offset
    file.write_bytes(log_layout.txn_index([*entries, (txn.producer_id, first, last, last + 1)]))
    return txn.expect("visibility/committed_hidden")


def index_misplaced(logs):
    """The first entry of a transaction index is in the file of a later segment."""
    log, file, (first, *others) = _read_txn_index(logs)
    file.write_bytes(log_layout.txn_index(others))
    log.write_file(first[2] + 1, "txnindex", log_layout.txn_index([first]))
    return log.expect("visibility/index_wrong", severity="minor", producer_id=first[0])


def index_wrong(logs):
    """An entry of a transaction index begins after the first offset of its transaction."""
    log, file, entries = _read_txn_index(logs)
    entries[-1][1] += 1
    file.write_bytes(log_layout.txn_index(entries))
    return log.expect("visibility/index_wrong", producer_id=entries[-1][0])
