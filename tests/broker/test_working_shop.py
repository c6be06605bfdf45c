"""Nightly audits of an outbox, a service and a sink that keep working, while retention and the cleaner run.

    outbox -> relay -> orders -> billing -> invoices (compacted)
                              -> archive -> a Delta table

All are healthy for three nights. Before the fourth, the relay skips rows, and the service drops records.
"""

import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from threading import Event
from typing import NamedTuple

import pyarrow as pa
import pytest
from confluent_kafka import Consumer, Producer
from deltalake import DeltaTable, write_deltalake
from pyspark.sql import SparkSession

import kafka_transaction_audit as kta
from tests.broker.conftest import VERSIONS, run_lab
from tests.lab.clients import consume_records, start_producer
from tests.lab.lab import Lab, wait_until
from tests.lab.questions import Questions

pytestmark = [pytest.mark.broker, pytest.mark.full, pytest.mark.timeout(1200)]

MAX_DELAY_S = 10
DECLARATIONS = f"""
applications:
  - producer: checkout
    sent: {{table: ./outbox, time: created_at}}
    outputs: [orders]
    by: {{input: order_id, output: value.id}}
    delivery: at_least_once
    max_delay: {MAX_DELAY_S}s
  - group: billing
    outputs: invoices
    outputs_per_input: 1
    by: value.id
    max_delay: {MAX_DELAY_S}s
  - group: archive
    outputs: {{table: ./archive, topic: topic, partition: partition, offset: offset}}
    outputs_per_input: 1
    max_delay: {MAX_DELAY_S}s
"""
BROKER_SETTINGS = {"log.cleaner.backoff.ms": 500, "log.retention.check.interval.ms": 500}
SEGMENT_MS = "3000"
PARTITIONS = range(3)
QUIET_PARTITION = 2
"""It gets some of the first orders, and no others."""
ORDERS_PER_STEP = 20
RUSH_ORDERS = 500
"""The faults strike in a rush, so that the service drops more records than the cleaner removes in a night."""
OVERLAP_S = MAX_DELAY_S + 5
"""Retention is so much longer than the time between two nights."""
PURGE_LAG_S = 10
"""The outbox keeps its rows so much longer than Kafka keeps their records."""


def start_consumer(lab: Lab, group: str) -> Consumer:
    consumer = Consumer(
        {"bootstrap.servers": lab.cluster.bootstrap, "group.id": group,
         "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    )  # fmt: skip
    consumer.subscribe(["orders"])
    return consumer


class Shop:
    """The applications, and what they have really done. Each public method is one step of one thread.

    Attributes:
        kept_since: Retention leaves the orders from this time on. It follows the nights and not the clock, so that a
            slow audit leaves no gap.
        is_rush_due: The next step of the checkout is the rush.
    """

    def __init__(self, lab: Lab, folder: Path) -> None:
        self.outbox, self.archive = folder / "outbox", folder / "archive"
        self.kept_since = time.time() + OVERLAP_S
        self.is_rush_due = False
        self.order_count = 0
        self.purged_count = 0
        self.invoiced: set[int] = set()
        self.skipped: set[int] = set()
        self.dropped: set[int] = set()
        self._rush = range(0)
        self._unsent = range(0)
        self._purged_before = 0.0
        self._admin = Questions(lab.cluster)
        self._relay = Producer(
            {"bootstrap.servers": lab.cluster.bootstrap, "enable.idempotence": True}
        )
        self._invoices = start_producer(lab, "billing-0")
        self._billing = start_consumer(lab, "billing")
        self._sink = start_consumer(lab, "archive")

    def close(self) -> None:
        for client in (self._admin, self._billing, self._sink):
            client.close()

    def check_out(self) -> None:
        """The rows of one step wait in the outbox until the next."""
        self._relay_orders()
        self._purge_outbox()
        self._place_orders()

    def _relay_orders(self) -> None:
        for order in self._unsent:
            if order in self._rush and order % 20 == 2:
                self.skipped.add(order)
                continue
            customer = "regular" if order % 20 == 0 else f"customer-{order}"
            partition = QUIET_PARTITION if order in range(1, 6) else order // 2 % 2
            self._relay.produce("orders", json.dumps({"id": order}), customer, partition)
        assert self._relay.flush(30) == 0

    def _purge_outbox(self) -> None:
        limit = self.kept_since - PURGE_LAG_S
        if self.order_count and limit > self._purged_before:
            is_old = f"created_at < '{datetime.fromtimestamp(limit, UTC).isoformat()}'"
            self.purged_count += DeltaTable(self.outbox).delete(is_old)["num_deleted_rows"]
            self._purged_before = limit

    def _place_orders(self) -> None:
        orders = range(self.order_count, self.order_count + ORDERS_PER_STEP)
        if self.is_rush_due:
            orders = self._rush = range(orders.start, orders.start + RUSH_ORDERS)
            self.is_rush_due = False
        rows = [{"order_id": order, "created_at": datetime.now(UTC)} for order in orders]
        write_deltalake(self.outbox, pa.Table.from_pylist(rows), mode="append")
        self._unsent, self.order_count = orders, orders.stop

    def bill(self) -> None:
        if not (records := self._billing.consume(1000, 0.2)):
            return
        orders = {json.loads(record.value())["id"]: record for record in records}
        dropped = {order for order in orders if order in self._rush and order % 2}
        self._invoices.begin_transaction()
        for order, record in orders.items():
            if order not in dropped:
                self._invoices.produce("invoices", record.value(), record.key(), record.partition())
        self._invoices.flush()
        time.sleep(1)  # So an audit often meets an open transaction.
        self._invoices.send_offsets_to_transaction(
            self._billing.position(self._billing.assignment()),
            self._billing.consumer_group_metadata(),
        )
        self._invoices.commit_transaction()
        self.invoiced = self.invoiced | (orders.keys() - dropped)
        self.dropped = self.dropped | dropped

    def store(self) -> None:
        if records := self._sink.consume(1000, 0.2):
            rows = [
                {
                    "topic": record.topic(),
                    "partition": record.partition(),
                    "offset": record.offset(),
                }
                for record in records
            ]
            write_deltalake(self.archive, pa.Table.from_pylist(rows), mode="append")
            self._sink.commit(asynchronous=False)

    def adjust_retention(self) -> None:
        retention_ms = max(int((time.time() - self.kept_since) * 1000), 10_000)
        self._admin.configure_topic("orders", retention_ms=str(retention_ms), segment_ms=SEGMENT_MS)


@contextmanager
def keep_working(shop: Shop) -> Iterator[None]:
    """Runs each application in a thread, and raises their errors at the end."""
    has_ended = Event()

    def repeat(step: Callable[[], None], pause_s: float) -> None:
        while not has_ended.wait(pause_s):
            step()

    pauses_s = {shop.check_out: 2, shop.bill: 0.2, shop.store: 2, shop.adjust_retention: 1}
    with closing(shop), ThreadPoolExecutor(len(pauses_s)) as pool:
        threads = [pool.submit(repeat, *item) for item in pauses_s.items()]
        try:
            yield
        finally:
            has_ended.set()
            for thread in threads:
                thread.result()


class Truth(NamedTuple):
    """What the broker and the applications say at one moment. All counts are totals."""

    order_count: int
    purged_count: int
    expired_count: int
    cleaned_count: int
    quiet_offsets: range
    skipped_count: int
    dropped_count: int


def read_truth(lab: Lab, shop: Shop) -> Truth:
    invoiced = shop.invoiced
    kept = {
        json.loads(record.value())["id"]
        for partition in PARTITIONS
        for record in consume_records(lab, "invoices", partition)
    }
    starts = [lab.ask.fetch_starts("orders", partition).log for partition in PARTITIONS]
    quiet_end = lab.ask.fetch_ends("orders", QUIET_PARTITION).read_uncommitted
    return Truth(
        order_count=shop.order_count,
        purged_count=shop.purged_count,
        expired_count=sum(starts),
        cleaned_count=len(invoiced - kept),
        quiet_offsets=range(starts[QUIET_PARTITION], quiet_end),
        skipped_count=len(shop.skipped),
        dropped_count=len(shop.dropped),
    )


class Night(NamedTuple):
    before: Truth
    run: kta.Run
    after: Truth

    def count(self, application: str, fate: str) -> int:
        return int(self.run.table("silver.delivery", group_id=application)[f"{fate}_count"].sum())

    def list_alarms(self) -> list[tuple[str, str, str]]:
        alarms = self.run.findings.query("severity != 'info'")
        return sorted(zip(alarms["group_id"], alarms["class"], alarms["certainty"], strict=True))


@pytest.fixture(scope="module")
def nights(spark: SparkSession, tmp_path_factory: pytest.TempPathFactory) -> list[Night]:
    folder = tmp_path_factory.mktemp("shop")
    (folder / "audit.yaml").write_text(DECLARATIONS)
    nights: list[Night] = []

    def audit_night() -> None:
        expired_count = nights[-1].after.expired_count if nights else 0
        wait_until(lambda: read_truth(lab, shop).expired_count > expired_count, pause_s=1)
        before, started = read_truth(lab, shop), time.time()
        run = kta.audit(
            bootstrap_servers=lab.cluster.bootstrap,
            conf=folder / "audit.yaml",
            output=folder / "output",
            incremental=True,
            spark=spark,
        )
        nights.append(Night(before, run, read_truth(lab, shop)))
        print(f"Night {len(nights)}: {before}\n{run}")
        shop.kept_since = started - OVERLAP_S

    with closing(run_lab(VERSIONS[0], folder / "lab", BROKER_SETTINGS)) as labs:
        lab = next(labs)
        lab.ask.create("orders", len(PARTITIONS), segment_ms=SEGMENT_MS)
        lab.ask.create(
            "invoices",
            len(PARTITIONS),
            cleanup_policy="compact",
            segment_ms=SEGMENT_MS,
            min_cleanable_dirty_ratio="0.001",
        )
        shop = Shop(lab, folder)
        with keep_working(shop):
            time.sleep(2 * OVERLAP_S + 10)
            for _ in range(3):
                audit_night()
                time.sleep(5)
            shop.is_rush_due = True
            wait_until(lambda: len(shop.dropped) == RUSH_ORDERS // 2)
            time.sleep(OVERLAP_S)
            audit_night()
    return nights


def test_records_and_rows_are_really_removed_before_each_night(nights: list[Night]) -> None:
    for name in ("expired_count", "cleaned_count"):
        counts = [0, *(getattr(night.before, name) for night in nights)]
        assert counts == sorted(set(counts)), name
    assert nights[0].before.expired_count > nights[0].before.quiet_offsets.stop
    purged_counts = [night.before.purged_count for night in nights]
    assert purged_counts == sorted(set(purged_counts))


def test_retention_has_emptied_the_quiet_partition(nights: list[Night]) -> None:
    for night in nights:
        assert night.before.quiet_offsets.start == night.after.quiet_offsets.stop > 0


def test_the_shop_takes_orders_during_each_audit(nights: list[Night]) -> None:
    for night in nights:
        assert night.after.order_count > night.before.order_count


def test_the_healthy_nights_pass_from_the_second_on(nights: list[Night]) -> None:
    first, second, third, _ = nights
    assert [night.list_alarms() for night in (first, second, third)] == [[], [], []]
    assert first.run.exit_code in (0, 3)
    second.run.assert_passed()
    third.run.assert_passed()


@pytest.mark.parametrize("application", ["billing", "archive"])
def test_each_night_finds_new_arrivals(nights: list[Night], application: str) -> None:
    counts = [night.count(application, "arrived") for night in nights]
    assert counts == sorted(set(counts))
    assert counts[-1] <= nights[-1].after.order_count


def test_later_nights_leave_unchecked_only_what_the_cleaner_has_removed(
    nights: list[Night],
) -> None:
    for earlier, night in pairwise(nights):
        assert night.count("checkout", "arrived") > 0
        assert night.count("checkout", "unchecked") == night.count("archive", "unchecked") == 0
        cleaned_count = night.after.cleaned_count - earlier.before.cleaned_count
        # A record that an earlier night has excused stays unchecked while the input has it.
        carried_count = earlier.count("billing", "excused")
        assert night.count("billing", "unchecked") <= carried_count + cleaned_count


def test_the_fourth_night_proves_both_losses(nights: list[Night]) -> None:
    last = nights[-1]
    assert last.run.exit_code == 1
    assert last.list_alarms() == [("billing", "lost", "proven"), ("checkout", "lost", "proven")]
    assert last.count("archive", "lost") == 0


def test_each_offset_that_the_cleaner_has_removed_excuses_at_most_one_record(
    nights: list[Night],
) -> None:
    third, last = nights[-2:]
    cleaned_count = last.after.cleaned_count - third.before.cleaned_count
    dropped_count = last.after.dropped_count
    assert 0 < dropped_count - cleaned_count <= last.count("billing", "lost") <= dropped_count


def test_expired_orders_that_a_night_has_seen_excuse_no_skipped_row(nights: list[Night]) -> None:
    last = nights[-1]
    assert last.count("checkout", "lost") == last.after.skipped_count > 0
