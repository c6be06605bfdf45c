"""Records three nights of a team on a broker with ACLs, into the folder that is its argument.

    day 1   The faulty applications drop orders.
    day 2   They drop more. The faulty relay is rewound, and repeats orders. The correct sink is rewound, and waits
            there for the night. Another team leaves a transaction open in the input.
    day 3   That transaction commits. The oldest records are deleted. A transaction of the team hangs.

Each night has the copies of an administrator and of the team, the tables, and the answer of `blocked`.
"""

import json
import shutil
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from tests.broker.conftest import FAULTS, VERSIONS
from tests.lab import artifacts
from tests.lab.blocked import ask_blocked
from tests.lab.clients import start_producer
from tests.lab.fetching import run_fetch
from tests.lab.lab import wait_until
from tests.lab.program import Program
from tests.lab.raw import RawProducer
from tests.lab.secured import SecuredLab, run_secured
from tests.lab.team.applications import AWKWARD, ORDERS, PARTITIONS, DeltaSink, Relay, Shop

STREAMS = ("shop-streams-correct", "shop-streams-faulty")
RELAYS = ("shop-relay-correct", "shop-relay-faulty")
SINKS = ("shop-sink-correct", "shop-sink-faulty")
REFUNDS = "shop-refunds"
PERMISSIONS = ("allow Read topic shop-*", "allow Describe group shop-*", "allow Describe id shop-*")
SHORT_DELAY_S = 8
"""The fetch waits for this `max_delay`."""
LONG_DELAY_S = 25
"""With this one, the same copies have positions that are too young."""


def declare_pipelines(tables: Path, delay_s: int) -> list[dict]:
    entries = [{"group": name, "outputs": name, "by": "key"} for name in (*STREAMS, *RELAYS)]
    for name in SINKS:
        table = {"table": str(tables / name), "partition": "partition", "offset": "offset"}
        entries.append({"group": name, "outputs": table})
    common = {"outputs_per_input": 1, "max_delay": f"{delay_s}s", "max_pause": "1h"}
    return [entry | common for entry in entries]


class _Scenario:
    def __init__(self, lab: SecuredLab, target: Path) -> None:
        self._lab = lab
        self._target = target
        bootstrap = lab.cluster.bootstrap
        for topic in (ORDERS, REFUNDS, *STREAMS, *RELAYS, "warehouse-stock"):
            lab.create_topic(topic, len(PARTITIONS))
        self._login = lab.create_user(*PERMISSIONS)
        self._shop = Shop(bootstrap)
        self._relays = [Relay(bootstrap, name) for name in RELAYS]
        self._sinks = [DeltaSink(bootstrap, name, lab.folder) for name in SINKS]
        source = str(Path(__file__).with_name("Invoices.java"))
        jars = artifacts.fetch_streams(VERSIONS[0])
        self._streams = Program(jars, lab.folder / "streams", source, bootstrap, *STREAMS)
        self._dropped: list[tuple[int, int]] = []
        self._repeated_count = 0

    def run(self, stack: ExitStack) -> None:
        self._start(stack)
        expiring = [
            TopicPartition(topic, number, self._lab.ask.fetch_ends(topic, number)[0])
            for topic in (ORDERS, *STREAMS, *RELAYS)
            for number in PARTITIONS
        ]
        self._order_awkwardly()
        self._record_night(1)

        self._order_awkwardly()
        self._rewind()
        other_team = start_producer(self._lab, "warehouse", **{"transaction.timeout.ms": 600_000})
        other_team.begin_transaction()
        other_team.produce(ORDERS, b"plain", b"of-the-warehouse", 1)
        assert other_team.flush(60) == 0
        self._record_night(2)

        other_team.commit_transaction(60)
        self._sinks[0].start()
        admin = AdminClient({"bootstrap.servers": self._lab.cluster.bootstrap})
        for deletion in admin.delete_records(expiring).values():
            deletion.result()
        RawProducer(self._lab.routed, "shop-refunder").produce(REFUNDS, 0)
        time.sleep(LONG_DELAY_S)
        self._record_night(3)

    def _start(self, stack: ExitStack) -> None:
        self._streams.start()
        stack.callback(self._streams.kill)
        for application in (self._shop, *self._relays, *self._sinks):
            application.start()
            stack.callback(application.stop)
        outputs = [(topic, number) for topic in (*STREAMS, *RELAYS) for number in PARTITIONS]
        wait_until(
            lambda: all(self._lab.ask.fetch_ends(*key)[0] for key in outputs),
            [self._streams],
            timeout_s=240,
        )

    def _order_awkwardly(self) -> None:
        for _ in range(2):
            time.sleep(2)
            with self._shop.lock:
                self._dropped += self._shop.order(AWKWARD)
        time.sleep(LONG_DELAY_S)

    def _rewind(self) -> None:
        relay = self._relays[1]
        with relay.lock:
            offsets = self._lab.ask.fetch_offsets(relay.group)
            relay.rewind({number: offsets[ORDERS, number] - 5 for number in PARTITIONS})
        self._repeated_count = 5 * len(PARTITIONS)
        self._sinks[0].stop()
        self._sinks[0].rewind(dict(self._dropped[: len(PARTITIONS)]))
        time.sleep(2)

    def _record_night(self, number: int) -> None:
        night = self._target / f"night-{number}"
        folder = self._lab.folder
        conf = folder / "shop.yaml"
        conf.write_text(json.dumps({"applications": declare_pipelines(folder, SHORT_DELAY_S)}))
        selection = ["--topics", "shop-*", "--conf", str(conf)]
        logins = {
            "administrator": ["--bootstrap-server", self._lab.cluster.bootstrap],
            "team": [*self._login, "--scope", "topics"],
        }
        for user, login in logins.items():
            run_fetch(folder / user, *login, *selection, "--payloads")
            shutil.copytree(folder / user, night / user)
        for sink in self._sinks:
            with sink.lock:
                shutil.copytree(sink.table, night / "tables" / sink.group)
        facts = {
            "dropped": self._dropped,
            "repeated_count": self._repeated_count,
            "blocked": ask_blocked(*logins["team"], *selection)["verdict"],
        }
        (night / "facts.json").write_text(json.dumps(facts))


def record(target: Path) -> None:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        lab = stack.enter_context(run_secured(VERSIONS[0], folder, FAULTS))
        _Scenario(lab, target).run(stack)


if __name__ == "__main__":
    record(Path(sys.argv[1]))
