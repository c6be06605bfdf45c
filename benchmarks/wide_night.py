"""Times a night in which few partitions of a wide cluster have changed: `python -m benchmarks.wide_night FOLDER`.

The first night reads the shape `wide` of `benchmarks.ordinary_logs`. A day later, some partitions have got one more
transaction. Then `gate` and `report` run on the output, and `kafka-dump-log` prints all logs.
"""

import argparse
import subprocess
import time
from pathlib import Path

from benchmarks import peer
from benchmarks.nights import audit_night
from benchmarks.ordinary_logs import Broker, stamp, write_wide
from benchmarks.run import REPOSITORY
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.support import builders

_CORES = 2
_NEXT_DAY_MS = builders.NOW_MS + 86_400_000
_FIRST_PRODUCER_ID = 10_000_000


def write_next_day(broker: Broker, share: float) -> None:
    """Gives a share of the data partitions one transaction each, of a new transactional id."""
    logs = [log for log in broker.end_offsets if log[0] not in (OFFSETS_TOPIC, TXN_TOPIC)]
    data = builders.batch(0, 3, transactional=True)
    for number, log in enumerate(broker.chance.sample(logs, int(share * len(logs)))):
        name = f"late-writer-{number}"
        producer_id = _FIRST_PRODUCER_ID + number
        time_ms = _NEXT_DAY_MS + number * 1000
        broker.append_state(name, producer_id, builders.EMPTY, None, start_ms=-1, time_ms=time_ms)
        for state in (builders.ONGOING, builders.PREPARE_COMMIT):
            broker.append_state(name, producer_id, state, [log], start_ms=time_ms, time_ms=time_ms)
        broker.append(log, stamp(data, time_ms, producer_id, 0))
        broker.append(log, stamp(builders.marker(), time_ms, producer_id))
        broker.append_state(
            name, producer_id, builders.COMPLETE_COMMIT, [], start_ms=time_ms, time_ms=time_ms
        )


def time_command(name: str, output: Path) -> float:
    """Runs a command on an output, and returns its seconds."""
    started = time.monotonic()
    command = ["./spark-submit.sh", name, "--output", str(output)]
    subprocess.run(command, cwd=REPOSITORY, stdout=subprocess.DEVNULL, check=True)
    return time.monotonic() - started


def main() -> None:
    """Run from the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="a missing folder for the logs and the output")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the number of topics")
    parser.add_argument(
        "--changed", type=float, default=0.01, help="the share of the partitions that change"
    )
    parser.add_argument("--no-peer", action="store_true", help="leaves out kafka-dump-log")
    args = parser.parse_args()
    if args.folder.exists():
        parser.error(f"{args.folder} exists")
    logs = args.folder.absolute() / "logs"
    output = args.folder.absolute() / "output"

    broker = Broker(logs)
    write_wide(broker, args.scale)
    broker.stop()
    first = audit_night(logs, output, 0, is_timed=True)
    print(f"{first.seconds:6.1f} s the first night", flush=True)

    write_next_day(broker, args.changed)
    broker.stop()
    second = audit_night(logs, output, 1, is_timed=True)
    print(
        f"{second.seconds:6.1f} s the next night ({second.seconds / first.seconds:.2f})", flush=True
    )

    for name in ("gate", "report"):
        print(f"{time_command(name, output):6.1f} s {name}", flush=True)
    if not args.no_peer:
        peer_s = peer.print_together(list(logs.rglob("*.log")), at_once=_CORES)
        print(f"{peer_s:6.1f} s kafka-dump-log")


if __name__ == "__main__":
    main()
