"""A shop on a simulated broker. An order has two events, and each service stands for one case."""

import json
import random

from tests.applications.simulated import Broker, Producer
from tests.support.builders import Rec

ORDER_COUNT = 40
UNSENT, UNPAID = 30, 20
"""The relay has lost the first event of one order. `payer` has lost another."""
PLACED = "get_json_object(string(value), '$.meta.type') = 'OrderPlaced'"
ODD_GROUP = 'a: b\n- group: "c" #\x1b[2J'
SECRET = "private-customer"


def encode(**fields):
    return json.dumps(fields).encode()


def make_event(number, kind):
    event_id = f"{kind[5]}-{number}"
    order = {"id": f"ORD-{number}", "cents": 1000 + number, "customer": SECRET}
    value = encode(meta={"type": kind, "eventId": event_id}, order=order)
    return Rec(SECRET.encode(), value, headers=(("kind", kind.encode()),))


def make_records(numbers, **fields):
    return [Rec(None, encode(id=f"event-{number}", **fields)) for number in numbers]


def relay(broker, name, inputs, outputs, *, group=None):
    """Copies in two transactions, because a first commit does not show where a group began."""
    source, target, producer = (f"{name}-in", 0), (f"{name}-out", 0), Producer(broker, name)
    broker.append(source, inputs)
    producer.transact({target: outputs[:1]}, group or name, {source: 1})
    producer.transact({target: outputs[1:]}, group or name, {source: len(inputs)})


def write_shop(root):
    broker = Broker(random.Random(0))
    numbers = range(ORDER_COUNT)
    events = [(number, "OrderPlaced") for number in numbers]
    events += [(number, "OrderShipped") for number in numbers[:10]]
    rows = [
        f"{kind[5]}-{number},ORD-{number},{broker.now_ms + number}\n" for number, kind in events
    ]
    (root / "outbox.csv").write_text("".join(["id,order_id,time\n", *rows]))
    events.remove((UNSENT, "OrderPlaced"))
    broker.append(("orders", 0), [make_event(*event) for event in events])
    paid = [number for number in numbers if number not in (UNSENT, UNPAID)]
    payments = [Rec(None, encode(order_id=f"ORD-{number}", cents=1000 + number)) for number in paid]
    payer = Producer(broker, "payer")
    payer.transact({("payments", 0): payments[:1]}, "payer", {("orders", 0): 1})
    payer.transact({("payments", 0): payments[1:]}, "payer", {("orders", 0): len(events)})
    broker.commit("ledger", {("payments", 0): len(payments) + 1})

    records = make_records(numbers)
    relay(broker, "copier", records, records)
    relay(broker, "odd", records, records, group=ODD_GROUP)
    relay(broker, "sieve", records, records[:10] + records[13:])
    relay(broker, "splitter", records, [own for own in records for _ in range(2)])
    relay(broker, "ticker", records, records[:20] + make_records(["tick"]) + records[20:])
    wanted, unwanted = (
        make_records(range(20), type="paid"),
        make_records(range(20, 40), type="free"),
    )
    relay(broker, "chooser", wanted + unwanted, wanted)
    relay(
        broker,
        "binary",
        *[
            [Rec(None, b"\0\0\0\0\1" + bytes([side, number])) for number in numbers]
            for side in (0, 1)
        ],
    )
    patients = [*make_records(range(20), patient=SECRET), *make_records(range(20, 40), patient="b")]
    relay(broker, "clinic", patients, patients[:20])
    untyped = make_records(range(50, 70), type="")
    relay(broker, "lenient", wanted + unwanted + untyped, wanted + untyped)
    counted = [
        [Rec(None, encode(id=number + shift, order_ref=f"R{number}")) for number in range(3_000)]
        for shift in (0, 500)
    ]
    relay(broker, "counter", *counted)
    relay(broker, "joint", records, records)
    broker.append(("others", 0), records)
    Producer(broker, "second").transact(
        {("joint-out", 0): make_records(["other"])}, "second", {("others", 0): 40}
    )
    twice = [
        make_event(number, kind) for kind in ("OrderPlaced", "OrderPaid") for number in numbers
    ]
    relay(broker, "either", twice, [Rec(f"ORD-{number}".encode()) for number in numbers])
    busy = make_records(range(9_000))
    relay(broker, "busy", busy, busy)
    stopped = make_records(range(100, 140))
    relay(broker, "stopped", stopped[:30], stopped[:30])
    broker.append(("stopped-in", 0), stopped[30:])

    mails = make_records(range(20_000, 20_040))
    broker.append(("letters", 0), mails)
    broker.now_ms += 1_000
    broker.append(("mails", 0), mails)
    broker.commit("mail-service", {("letters", 0): len(mails)})
    broker.commit("watcher", {("letters", 0): len(mails)})

    visits = make_records(range(30_000, 30_040))
    broker.append(("visits", 0), visits)
    broker.now_ms += 1_000
    broker.append(("visits-enriched", 0), visits)
    for group in ("enricher", "visits-archive"):
        broker.commit(group, {("visits", 0): len(visits)})

    broker.now_ms += 3_600_000
    Producer(broker, "clock").transact({("clock", 0): 1})
    broker.write(root / "logs")
    return root
