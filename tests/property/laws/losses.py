"""Takes evidence away from a copy, as a careless or interrupted copying would."""

import shutil
import struct
from typing import NamedTuple

from schemas.codes import METADATA_TOPIC
from tests.planting.copied import read_checkpoint, split
from tests.support import log_layout

_ABORTED = struct.Struct(">hqqqq")


class Loss(NamedTuple):
    """What was taken away.

    Attributes:
        is_shown: The rest of the copy shows that something is missing.
        is_dump: What is left stands for a dump text, which may be cut whatever it shows.
        broker_id: The broker, if all that was lost is one broker.
    """

    what: str
    is_shown: bool
    is_dump: bool = False
    broker_id: int | None = None


class Target(NamedTuple):
    """A partition with records. `offset` is where a finding has its evidence, or any offset of the log."""

    topic: str
    partition: int
    offset: int
    is_transactional: bool

    @property
    def name(self):
        return f"{self.topic}-{self.partition}"


def _read_offset(folder, kind, target):
    file = folder.parent / f"{kind}-offset-checkpoint"
    return read_checkpoint(file).get(target[:2], 0) if file.exists() else 0


def _list_folders(logs, target):
    return sorted({file.parent for file in logs.glob(f"*/{target.name}/*.log")})


def _remove_topic(logs, target):
    for folder in logs.glob(f"*/{target.topic}-*"):
        if folder.name.rpartition("-")[0] == target.topic:
            shutil.rmtree(folder)


def lose_partition(logs, target, _rng):
    """The checkpoints still list it."""
    folders = _list_folders(logs, target)
    is_shown = any(_read_offset(folder, "replication", target) for folder in folders)
    for folder in folders:
        shutil.rmtree(folder)
    return Loss(f"the partition {target.name}", is_shown)


def lose_topic(logs, target, rng):
    """The copy was made folder by folder. So only the transactions, or the metadata log, can still list the topic."""
    _remove_topic(logs, target)
    for file in [*logs.glob("*/*-offset-checkpoint"), *logs.glob("*/.kafka_cleanshutdown")]:
        file.unlink()
    metadata = sorted(logs.glob(f"*/{METADATA_TOPIC}-0"))
    if metadata and (not target.is_transactional or rng.random() < 0.5):
        return Loss(f"the topic {target.topic} and the checkpoints", True)
    for folder in metadata:
        shutil.rmtree(folder)
    what = f"the topic {target.topic}, the checkpoints and the metadata log"
    return Loss(what, target.is_transactional)


def lose_broker(logs, target, rng):
    """Only the metadata log is sure to name the broker."""
    brokers = {folder.parent for folder in _list_folders(logs, target)}
    broker = rng.choice(sorted(brokers))
    shutil.rmtree(broker)
    is_shown = any(logs.glob(f"*/{METADATA_TOPIC}-0"))
    return Loss(broker.name, is_shown, broker_id=int(broker.name.split("-")[1]))


def lose_last_segment(logs, target, _rng):
    """Each replica loses its last segment with records."""
    is_shown = True
    for folder in _list_folders(logs, target):
        segments = sorted(folder.glob("*.log"))
        last = next((file for file in reversed(segments) if file.stat().st_size), segments[-1])
        for file in folder.glob("0*.*"):
            if file.stem >= last.stem:
                file.unlink()
        is_shown &= _read_offset(folder, "recovery-point", target) > int(last.stem)
    return Loss(f"the last segment of {target.name}", is_shown)


def _cut(folder, offset, *, torn_bytes=0):
    """Removes the batch with an offset and all later ones. Returns the new end of the log."""
    first, *later = sorted(folder.glob("*.log"))
    last = max([first, *(file for file in later if int(file.stem) < offset)])
    for segment in later:
        if segment > last:
            for suffix in (".log", ".index", ".timeindex", ".txnindex"):
                segment.with_suffix(suffix).unlink(missing_ok=True)
    data = last.read_bytes()
    kept = [row for row in split(data) if row.end_offset <= offset]
    last.write_bytes(data[: sum(len(row.data) for row in kept) + torn_bytes])
    return kept[-1].end_offset if kept else int(last.stem)


def lose_end(logs, target, rng):
    """Each replica is cut before the target's offset, or within its batch. The other files stay as they are."""
    torn_bytes = rng.choice([0, 0, 30])
    is_shown = True
    for folder in _list_folders(logs, target):
        end = _cut(folder, target.offset, torn_bytes=torn_bytes)
        is_shown &= _read_offset(folder, "recovery-point", target) > end
    return Loss(f"{target.name} from offset {target.offset} on", is_shown)


def hide_end(logs, target, _rng):
    """Each replica is cut, and its other files agree, as if the log had never been longer."""
    for folder in _list_folders(logs, target):
        end = _cut(folder, target.offset)
        _fit_sidecars(folder, end)
        for file in folder.parent.glob("*-offset-checkpoint"):
            offsets = read_checkpoint(file)
            if offsets.get(target[:2], 0) > end:
                file.write_bytes(log_layout.offset_checkpoint(offsets | {target[:2]: end}))
    return Loss(f"{target.name} from offset {target.offset} on, without a trace", False)


def lose_end_of_dump(logs, target, _rng):
    """Only the batches are left, as in the output of kafka-dump-log.sh, and those of one partition are cut."""
    for folder in _list_folders(logs, target):
        _cut(folder, target.offset)
    for file in list(logs.rglob("*")):
        is_dumped = file.suffix == ".log" and not file.parent.name.startswith(METADATA_TOPIC)
        if file.is_file() and not is_dumped:
            file.unlink()
    return Loss(f"{target.name} from offset {target.offset} on, in a dump", False, is_dump=True)


def _fit_sidecars(folder, end):
    last = max(folder.glob("*.log"))
    for suffix in (".index", ".timeindex"):
        last.with_suffix(suffix).unlink(missing_ok=True)
    if (index := last.with_suffix(".txnindex")).exists():
        entries = _ABORTED.iter_unpack(index.read_bytes())
        index.write_bytes(b"".join(_ABORTED.pack(*entry) for entry in entries if entry[3] < end))
    for snapshot in folder.glob("*.snapshot"):
        if int(snapshot.stem) > end:
            snapshot.unlink()
    if (epochs := folder / "leader-epoch-checkpoint").exists():
        starts = [tuple(map(int, line.split())) for line in epochs.read_text().splitlines()[2:]]
        kept = [(epoch, start) for epoch, start in starts if start <= end]
        epochs.write_bytes(log_layout.leader_epoch_checkpoint(kept))


def list_ways(broker_count):
    """Returns the functions above. Each takes a copy, a `Target` and a random generator, and returns a `Loss`."""
    ways = [lose_end_of_dump, lose_end, hide_end, lose_topic, lose_last_segment, lose_partition]
    return ways + [lose_broker] * (broker_count > 1)
