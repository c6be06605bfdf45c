"""Records a trial on three brokers, without Spark: `python -m tests.lab.operations.record SEED FOLDER`.

A recording has a fetched copy `night-N` for each night, and beside it `night-N.json` with what a read_committed
consumer got. `end.json` has the same after the applications have finished. `told.log` has what producers were told.
"""

import json
import random
import shutil
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from jobs import cli
from jobs.fetch import INCOMPLETE
from pipeline.settings.config import Config
from tests.lab.broker import Cluster
from tests.lab.lab import Lab
from tests.lab.operations.clients import RELAYS, TOPICS, Clients, wait_patiently
from tests.lab.operations.damages import DAMAGED_TOPICS, Damages
from tests.lab.operations.schedule import HEALTHY_DAYS, OLD_VERSION, Day, plan_trial
from tests.lab.operations.upkeep import Upkeep

_SETTINGS = {
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 2,
    "log.roll.ms": 10_000,
    "log.retention.check.interval.ms": 2000,
    "log.cleaner.backoff.ms": 3000,
    "log.cleaner.min.cleanable.ratio": 0.01,
    "log.cleaner.min.compaction.lag.ms": 30_000,
    "leader.imbalance.check.interval.seconds": 20,
    # These keep idle brokers cheap.
    "replica.fetch.wait.max.ms": 2000,
    "metadata.max.idle.interval.ms": 10_000,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 3000,
}


class Trial:
    def __init__(self, seed: int, scratch: Path, recording: Path) -> None:
        self.recording = recording
        self.schedule = plan_trial(seed)
        cluster = Cluster(OLD_VERSION, scratch, nodes=3, controllers=1, settings=_SETTINGS)
        self.lab = Lab(cluster)
        self.clients = Clients(cluster, self.schedule.client_version, recording / "told.log", seed)
        self.upkeep = Upkeep(self.lab, self.clients, random.Random(seed))
        self.damages = Damages(self.upkeep)
        self.topics = list(TOPICS)
        self.night_starts_ms: list[int] = []

    def start(self) -> None:
        self.lab.start()
        for topic in TOPICS:
            self.lab.ask.create(topic, 2)
        self.clients.start()
        self.clients.wait_for_work()

    def spend_day(self, number: int, day: Day) -> None:
        self.upkeep.allow_compaction(day.is_compacted)
        if number > 2:
            self.upkeep.expire_records(before_ms=self.night_starts_ms[-2])
        for operation in day.operations:
            print(f"day {number}: {operation}", flush=True)
            self.upkeep.perform(operation)
        if number == HEALTHY_DAYS:
            self.damages.let_follower_fall_behind()
            self.topics += [*DAMAGED_TOPICS, "receipts"]
        if number == HEALTHY_DAYS + 1:
            self.damages.elect_follower()
            self.damages.go_on_writing()
            self.damages.abort_open_transactions()
            time.sleep(Config().marker_grace_ms / 1000)  # Until then, a marker may be on its way.
        if day.is_compacted:
            self.upkeep.wait_for_compaction()
        self.clients.wait_for_work()

    def record_night(self, number: int) -> None:
        """The applications keep working meanwhile."""
        copy = self.lab.cluster.folder / "fetched"
        options = ["--bootstrap-server", self.lab.cluster.bootstrap, "--output", str(copy)]
        if self.schedule.fetches_all_replicas:
            options.append("--all-replicas")
        self.night_starts_ms.append(time.time_ns() // 1_000_000)
        exit_code = cli.run(["fetch", "--payloads", *options])
        assert exit_code in (0, INCOMPLETE)
        night = {
            "started_ms": self.night_starts_ms[-1],
            "ended_ms": time.time_ns() // 1_000_000,
            "is_complete": exit_code == 0,
            "partitions": self.clients.read_committed(self.topics),
        }
        shutil.copytree(copy, self.recording / f"night-{number}")
        (self.recording / f"night-{number}.json").write_text(json.dumps(night))

    def finish(self) -> None:
        self.clients.order("close", "shop")
        self.clients.wait_for_work(["shop"])
        wait_patiently(self._have_relays_finished)
        partitions = self.clients.read_committed(self.topics)
        (self.recording / "end.json").write_text(json.dumps({"partitions": partitions}))

    def _have_relays_finished(self) -> bool:
        values, last_values = defaultdict(set), defaultdict(set)
        for log in self.clients.read_committed(TOPICS):
            names = [value.partition("=")[0] for _, value in log["records"]]
            values[log["topic"]].update(names)
            last_values[log["topic"]].update(names[-3:])
        return all(last_values[source] <= values[sink] for source, sink in RELAYS.items())


def record(seed: int, scratch: Path, recording: Path) -> None:
    """Runs the brokers in `scratch`, and makes the folder `recording`."""
    recording.mkdir(parents=True)
    trial = Trial(seed, scratch, recording)
    try:
        trial.start()
        for number, day in enumerate(trial.schedule.days, 1):
            trial.spend_day(number, day)
            trial.record_night(number)
        trial.finish()
    finally:
        trial.clients.kill()
        trial.lab.kill()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        record(int(sys.argv[1]), Path(folder), Path(sys.argv[2]).resolve())
