"""KAFKA-17507: the group coordinator applies a marker late, to the offsets of the producer's next transaction.

Each case hits one relay that stays stopped, and one that starts again. Kafka Streams meets the case that needs no
abort. The copy is fetched, so it has the offsets that the coordinators serve.
"""

import time

from schemas.gold import Effect
from tests.defects.billing import (
    CALM_SIZES,
    GROUP,
    ORDERS,
    Billing,
    list_lost_orders,
    list_repeated_invoices,
)
from tests.defects.scenario import Expected, Scenario
from tests.lab.fetching import run_fetch
from tests.lab.offset_race import APPLY_S, Case, Relay, create_delays, provoke_race

STREAMS_SETTINGS = {"commit.interval.ms": 300_000, "producer.transaction.timeout.ms": 300_000}


def run_relay(lab, delays, case, *, restarts):
    name = case.name.lower().replace("_", "-")
    relay = Relay(lab, f"{name}-{'restarted' if restarts else 'stopped'}")
    return {
        "group": relay.group,
        "topic": relay.input,
        "committed": relay.run_into(case, delays),
        "served": relay.fetch_served_offset(),
        "damage": relay.finish()._asdict() if restarts else None,
        "is_calm": case is Case.CALM,
    }


def run_streams(run, lab, delays):
    billing = Billing(run, lab)
    first = billing.start_streams("copy", STREAMS_SETTINGS)
    for size in CALM_SIZES:
        billing.stream(first, size)
    time.sleep(APPLY_S)
    provoke_race(lambda commits: billing.stream(first, 4), Case.BOTH_DROPPED, delays)
    first.ask("close")
    committed = len(billing.order_keys)
    served = lab.ask.fetch_offsets(GROUP)[ORDERS, 0]
    second = billing.start_streams("copy", STREAMS_SETTINGS)
    for size in CALM_SIZES:
        billing.stream(second, size)
    second.ask("close")
    truth = billing.read_truth()
    keys = [truth["invoices"][offset] for _, _, offset in list_repeated_invoices(truth)]
    return {
        "group": GROUP,
        "topic": ORDERS,
        "committed": committed,
        "served": served,
        "damage": {
            "lost": [offset for _, _, offset in list_lost_orders(truth)],
            "repeated": [truth["orders"].index(key) for key in keys],
        },
        "is_calm": False,
    }


def run_steps(run):
    delays = create_delays(run.folder)
    run.delays += delays
    lab = run.start_lab(run.release, nodes=2, controllers=1, delays=delays)
    groups = [
        run_relay(lab, delays, case, restarts=restarts)
        for case in Case
        for restarts in (False, True)
    ]
    groups.append(run_streams(run, lab, delays))
    run_fetch(run.kept / "logs", "--bootstrap-server", lab.cluster.bootstrap)
    return {"groups": groups}


def shows_defect(truth):
    return any(row["served"] != row["committed"] for row in truth["groups"])


def expect_wrong_offset(row):
    is_ahead = row["served"] > row["committed"]
    offsets = range(*sorted((row["committed"], row["served"])))
    return Expected(
        "served_offset/ahead" if is_ahead else "served_offset/behind",
        {"group_id": row["group"], "certainty": "proven"},
        [(row["topic"], 0, offset) for offset in offsets],
        advice="KAFKA-17507",
    )


def expect_damage(row):
    lost = row["damage"]["lost"]
    offsets = lost or row["damage"]["repeated"]
    return Expected(
        "application_offsets/short_at_restart" if lost else "application_offsets/repeated_output",
        {"group_id": row["group"], "record_count": len(offsets)},
        [(row["topic"], 0, offset) for offset in lost],
        Effect.LOST,
        advice=f"{offsets[0]} to {offsets[-1]} of {row['topic']}-0",
    )


def expect_lower_commit(row):
    """It repeats two transactions, so its first commit after the start goes back."""
    offsets = f"{row['served']} to {row['committed'] - 1} of {row['topic']}-0"
    return Expected("committed_offset/regressed", {"group_id": row["group"]}, advice=offsets)


def expect(truth):
    """The audit does not count the output of Kafka Streams without a declaration."""
    raced = {row["group"]: row for row in truth["groups"] if not row["is_calm"]}
    streams = raced.pop(GROUP)
    return [
        expect_lower_commit(streams),
        expect_lower_commit(raced["both-dropped-restarted"]),
        *(
            expect_damage(row) if row["damage"] else expect_wrong_offset(row)
            for row in raced.values()
        ),
    ]


SCENARIO = Scenario(
    affected="3.9.0",
    fixed="3.9.1",
    steps=run_steps,
    shows_defect=shows_defect,
    expect=expect,
    side_effects=[
        "slow_transaction/slow_markers"
    ],  # With the fix, a marker waits for the delayed thread.
)
