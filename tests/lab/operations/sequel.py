"""Two further nights for the stored trial. No broker wrote them: they are its last copy, with built batches."""

import json
import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from pipeline.wire.log_dir import partition_for
from schemas.codes import TXN_TOPIC, TransactionState
from tests.lab.operations.truth import Night
from tests.support.builders import batch, marker, txn_entry, txn_value

_PAUSE_MS = 1000
"""This is too short for the ordinary open transactions of the copy to reach their timeout."""


def repair_hang(last: Night, folder: Path) -> Night:
    """As the advice says, the producer of `refunds` commits one more record."""
    night = _copy_night(last, folder)
    time_ms = last.ended_ms
    log = _Log(folder, "refunds", 0)
    for path in folder.glob("*/visit.json"):
        with _edit_json(path) as visit:
            (hang,) = (row for row in visit["open_transactions"] if row["topic"] == "refunds")
            visit["open_transactions"].remove(hang)
        with _edit_json(path.with_name("copy.json")) as manifest:
            manifest["files"][path.name] = path.stat().st_size
    producer = {name: hang[name] for name in ("producer_id", "producer_epoch")}
    header = producer | {"partition_leader_epoch": log.epoch}
    log.append(
        [
            batch(log.end, base_sequence=5, transactional=True, timestamp_ms=time_ms + 5, **header),
            marker(
                log.end + 1,
                coordinator_epoch=hang["coordinator_epoch"],
                timestamp_ms=time_ms + 15,
                **header,
            ),
        ]
    )
    log = _Log(folder, TXN_TOPIC, partition_for("refunds", 2))
    states = {
        TransactionState.ONGOING: [("refunds", 0)],
        TransactionState.PREPARE_COMMIT: [("refunds", 0)],
        TransactionState.COMPLETE_COMMIT: [],
    }
    txn = producer | {"timeout_ms": hang["owner"]["timeout_ms"], "start_ms": time_ms}
    entries = []
    for number, (state, partitions) in enumerate(states.items()):
        step_ms = time_ms + 10 * number
        value = txn_value(state, partitions=partitions, last_update_ms=step_ms, **txn)
        entries.append(
            txn_entry(
                log.end + number,
                "refunds",
                value,
                timestamp_ms=step_ms,
                partition_leader_epoch=log.epoch,
            )
        )
    log.append(entries)
    return night


def truncate_again(last: Night, folder: Path) -> Night:
    """A new leader of `readings` lacks the last record, and writes another one at its offset."""
    night = _copy_night(last, folder)
    log = _Log(folder, "readings", 0)
    (segment,) = log.folder.glob("*.log")
    content = segment.read_bytes()
    start = 0
    while int.from_bytes(content[start : start + 8]) < log.end - 1:
        start += 12 + int.from_bytes(content[start + 8 : start + 12])
    segment.write_bytes(content[:start])
    log.end -= 1
    log.epoch += 1
    log.append([batch(log.end, timestamp_ms=last.ended_ms, partition_leader_epoch=log.epoch)])
    return night


def _copy_night(last: Night, folder: Path) -> Night:
    shutil.copytree(last.copy, folder)
    for path in folder.glob("*/copy.json"):
        with _edit_json(path) as manifest:
            manifest["started_ms"] += _PAUSE_MS
            manifest["finished_ms"] += _PAUSE_MS
    return last._replace(
        copy=folder, started_ms=last.started_ms + _PAUSE_MS, ended_ms=last.ended_ms + _PAUSE_MS
    )


class _Log:
    """A partition of a fetched copy, and the notes that must agree with it."""

    def __init__(self, copy: Path, topic: str, partition: int) -> None:
        (self.folder,) = copy.glob(f"*/{topic}-{partition}")
        self._broker, self._topic, self._partition = self.folder.parent, topic, str(partition)
        notes = self._get_notes(json.loads((self._broker / "copy.json").read_text()))
        self.end, self.epoch = notes["end_offset"], notes["leader_epoch"]

    def append(self, batches: Sequence[bytes]) -> None:
        """Each batch has one record."""
        (self.folder / f"{self.end:020}.log").write_bytes(b"".join(batches))
        self.end += len(batches)
        with _edit_json(self._broker / "copy.json") as manifest:
            self._get_notes(manifest).update(end_offset=self.end, leader_epoch=self.epoch)
            for path in self.folder.glob("*.log"):
                manifest["files"][f"{self.folder.name}/{path.name}"] = path.stat().st_size
        checkpoint = self._broker / "replication-offset-checkpoint"
        name = f"{self._topic} {self._partition}"
        checkpoint.write_text(
            re.sub(rf"(?m)^{name} \d+", f"{name} {self.end}", checkpoint.read_text())
        )

    def _get_notes(self, manifest: dict) -> dict:
        return manifest["fetch"]["logs"][self._topic][self._partition]


@contextmanager
def _edit_json(path: Path) -> Iterator[dict]:
    values = json.loads(path.read_text())
    yield values
    path.write_text(json.dumps(values))
