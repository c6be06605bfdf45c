"""The application of the scenarios about clients: group `billing` writes an invoice for each order."""

from collections.abc import Mapping

from confluent_kafka import Producer

from tests.defects.run import Run
from tests.defects.scenario import Truth
from tests.lab.clients import consume_records
from tests.lab.driver import Driver
from tests.lab.lab import Lab, wait_until

BROKER = "4.3.1"
GROUP = "billing"
ORDERS = "orders"
INVOICES = "invoices"
CALM_SIZES = (3, 5, 2, 4, 6, 3, 2, 5)
"""The sizes of the transactions before a defect is triggered."""


class Billing:
    """Creates the topics, sends orders to the first partition, and reads the invoices."""

    def __init__(self, run: Run, lab: Lab, order_partitions: int = 1) -> None:
        self._run = run
        self._lab = lab
        lab.create_topic(ORDERS, order_partitions)
        lab.create_topic(INVOICES, 1)
        self._producer = Producer({"bootstrap.servers": lab.cluster.bootstrap, "log_level": 0})
        self.order_keys: list[str] = []

    def start_transactional(self, max_request_size: int = 1 << 20) -> Driver:
        return self._run.start_driver(
            "TransactionalBilling",
            self._run.release,
            self._lab.cluster.bootstrap,
            str(max_request_size),
        )

    def start_streams(self, mode: str, settings: Mapping[str, object]) -> Driver:
        """All instances of a run use the same state directory, one after the other."""
        settings = {
            "bootstrap.servers": self._lab.cluster.bootstrap,
            "state.dir": self._run.folder / "state",
            **settings,
        }
        arguments = [f"{name}={value}" for name, value in settings.items()]
        return self._run.start_driver("StreamsBilling", self._run.release, mode, *arguments)

    def send(self, count: int, value: str = "order", key: str | None = None) -> None:
        """Without `key`, each order gets a key of its own."""
        for _ in range(count):
            self.order_keys.append(key or f"order-{len(self.order_keys)}")
            self._producer.produce(ORDERS, value, self.order_keys[-1], partition=0)
        assert self._producer.flush(60) == 0

    def copy(self, instance: Driver, count: int) -> None:
        """Lets `TransactionalBilling` commit some new orders."""
        self.send(count)
        assert instance.ask(str(count)) == "committed"

    def stream(self, instance: Driver, count: int) -> None:
        """Lets `StreamsBilling` commit some new orders."""
        self.send(count - 1)
        self.send(1, "commit")
        self.wait_for_last_invoice(instance)

    def leave_uncommitted(self, instance: Driver, count: int, key: str | None = None) -> None:
        """Lets `StreamsBilling` write the invoices of some new orders, without asking for a commit."""
        end_offset = self.fetch_end() + count
        self.send(count, key=key)
        wait_until(lambda: self.fetch_end() >= end_offset, [instance])

    def fetch_end(self) -> int:
        return self._lab.ask.fetch_ends(INVOICES, 0).read_uncommitted

    def wait_for_last_invoice(self, instance: Driver) -> None:
        def has_arrived() -> bool:
            assert instance.is_running, instance.read_output()
            return self.order_keys[-1] in self._read_invoices().values()

        wait_until(has_arrived, [instance], timeout_s=180)

    def read_truth(self) -> Truth:
        """Returns the key of each order, and the keys that a read_committed consumer of the invoices gets by offset."""
        return {"orders": self.order_keys, "invoices": self._read_invoices()}

    def _read_invoices(self) -> dict[int, str]:
        invoices = consume_records(self._lab, INVOICES, 0)
        return {invoice.offset(): invoice.key().decode() for invoice in invoices}


def list_lost_orders(truth: Truth) -> list[tuple[str, int, int]]:
    billed_keys = set(truth["invoices"].values())
    return [
        (ORDERS, 0, offset) for offset, key in enumerate(truth["orders"]) if key not in billed_keys
    ]


def list_repeated_invoices(truth: Truth) -> list[tuple[str, int, int]]:
    billed_keys = set()
    repeated = []
    for offset, key in truth["invoices"].items():
        if key in billed_keys:
            repeated.append((INVOICES, 0, int(offset)))
        billed_keys.add(key)
    return repeated
