"""An unclean election and two mistaken aborts. Each topic has its own producer, which also writes to `receipts`.

| Topic | What happens |
|---|---|
| payments | The election loses whole commits, which a night has read. |
| fees | It loses whole commits, which no night has read. |
| readings | It loses records of an idempotent producer. A night has read only the first of them. |
| refunds | It loses a COMMIT marker, so the transaction hangs. |
| credits | It loses a COMMIT marker, and the producer's next transaction aborts. |
| debits | It loses an ABORT marker, and the next transaction commits. |
| payouts | An operator aborts an open transaction, which its producer then commits. |
| transfers | The same, but the producer writes again before it commits. |

The checks know nothing of this table. They get the damage from the clients.
"""

from tests.lab.operations.clients import wait_patiently
from tests.lab.operations.upkeep import Upkeep
from tests.lab.raw import Refused

_LOSING_A_MARKER = {"refunds": "commit", "credits": "commit", "debits": "abort"}
_ELECTED = ("payments", "fees", "readings", *_LOSING_A_MARKER)
_ABORTED = ("payouts", "transfers")
DAMAGED_TOPICS = (*_ELECTED, *_ABORTED)
_TRANSACTIONAL = tuple(topic for topic in DAMAGED_TOPICS if topic != "readings")


class Damages:
    def __init__(self, upkeep: Upkeep) -> None:
        self.upkeep = upkeep
        self.lab, self.clients, self.chance = upkeep.lab, upkeep.clients, upkeep.chance
        # Both must be down at once, and the election needs the controller.
        others = [broker for broker in self.lab.cluster.brokers if not broker.is_controller]
        self.leader, self.follower = self.chance.sample(others, 2)

    def let_follower_fall_behind(self) -> None:
        """Damages nothing yet, and leaves the follower down."""
        for topic in _ELECTED:
            self.lab.ask.create_replicated(topic, [self.leader.node, self.follower.node])
        for topic in (*_ABORTED, "receipts"):
            self.lab.ask.create(topic, 1)
        self.clients.order("idempotent", "readings")
        self._send("readings")
        for topic in _TRANSACTIONAL:
            self.clients.order("transactional", topic)
        for topic in _TRANSACTIONAL * 2:
            self._transact(topic, "commit")
        for topic in _LOSING_A_MARKER:
            self._begin(topic)
        self.upkeep.stop(self.follower)
        self._write_without_follower("payments")

    def elect_follower(self) -> None:
        self._write_without_follower("fees")
        for topic, end in _LOSING_A_MARKER.items():
            self.clients.order(end, topic)
        for topic, end in {**_LOSING_A_MARKER, "fees": "commit"}.items():
            self.lab.wait_for_state(topic, f"Complete{end.title()}")
        self.upkeep.stop(self.leader)
        self.follower.start()
        self.lab.cluster.wait()
        wait_patiently(self._elect)
        self.upkeep.start_all()

    def _elect(self) -> bool:
        self.lab.ask.elect_unclean(_ELECTED)
        logs = [log for log in self.lab.list_partitions() if log.key[0] in _ELECTED]
        return all(log.leader == self.follower.node for log in logs)

    def go_on_writing(self) -> None:
        self._transact("credits", "abort")
        for topic in ("payments", "fees", "credits", "debits") * 2:
            self._transact(topic, "commit")
        self._send("readings")

    def abort_open_transactions(self) -> None:
        for topic in _ABORTED:
            self._begin(topic)
            ((_, first_offset),) = self.lab.ask.fetch_open_transactions(topic, 0)
            self.lab.ask.abort(topic, 0, first_offset)
        self._send("transfers")
        for topic in _ABORTED:
            self.clients.order("commit", topic)

    def _write_without_follower(self, topic: str) -> None:
        for _ in range(self.chance.randint(1, 3)):
            self._transact(topic, "commit")
            self._send("readings")

    def _transact(self, topic: str, end: str) -> None:
        try:
            self._begin(topic)
        except Refused as refusal:
            # The new leader lacks the producer's last sequences. An abort gives the producer a new epoch.
            if "OutOfOrderSequenceException" not in str(refusal):
                raise
            self.clients.order("abort", topic)
            self._begin(topic)
        self.clients.order(end, topic)

    def _begin(self, topic: str) -> None:
        self.clients.order("begin", topic)
        self._send(topic)
        self.clients.order("send", topic, "receipts")

    def _send(self, topic: str) -> None:
        for _ in range(self.chance.randint(1, 3)):
            self.clients.order("send", topic, topic)
