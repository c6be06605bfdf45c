"""If a gap may hide a marker, all answers call the outcome unknown. A hole of the cleaner hides none.

The topics of `BROKEN` have an aborted send at offset 0, and a committed one at offset 2.
"""

import random
from types import SimpleNamespace

import pytest

import kafka_transaction_audit as kta
from jobs import cli
from pipeline.bronze.coverage.files.lost_parts import list_gaps
from pipeline.bronze.coverage.files.segments import Segment, Unreadable
from pipeline.model.errors import AuditError
from tests.applications.by_id.sends.simulated_producers import Sender, encode
from tests.applications.simulated import Broker, Producer
from tests.support.builders import ABORT
from tests.support.log_layout import segment_name

BROKEN = ("flipped", "missing")


def make_segment(number, base_offset, first_offset, last_offset):
    return Segment(number, 0, "", base_offset, first_offset=first_offset, last_offset=last_offset)


@pytest.mark.parametrize(
    ("next_base", "cleaned_below", "place", "gaps"),
    [
        (20, 0, None, [(10, 20)]),
        (20, 20, None, []),
        (10, 0, None, []),
        (10, 20, {"after_offset": 9, "next_offset": None}, [(10, 20)]),
        (10, 20, {"after_offset": 9, "next_offset": None, "reason": "sidecar_io"}, []),
        (10, 20, {"after_offset": 3, "next_offset": 5}, [(4, 5)]),
        (10, 20, {"after_offset": 3, "next_offset": 4}, []),
        (10, 20, {"after_offset": 3, "next_offset": 5, "place_count": 2}, [(0, 5)]),
    ],
)
def test_only_damage_and_a_missing_segment_make_a_gap(next_base, cleaned_below, place, gaps):
    log = [make_segment(1, 0, 0, 9), make_segment(2, next_base, 20, 29)]
    damage = Unreadable(1, 0, 0, "", 1, "crc", "", None, None, is_tail=False)
    places = [damage._replace(**place)] if place else []
    assert list(list_gaps(log, places, cleaned_below)) == gaps


def write_sends(broker, name):
    sender, producer = Sender(broker, name), Producer(broker, name)
    producer.transact({sender.partition: [encode(f"{name}-aborted")]}, outcome=ABORT)
    sender.note(f"{name}-aborted", 0)
    producer.transact({sender.partition: [encode(f"{name}-fine")]})
    sender.note(f"{name}-fine", 2)
    return sender


def write_committed(broker):
    """The marker that will be lost is a COMMIT, and it has more records than the gap has offsets."""
    return Sender(broker, "committed").transact("a", "b", "c").transact("d")


def write_cleaned(broker):
    """The cleaner has removed a record between a send and its marker. The copy has no checkpoint of it."""
    sender = Sender(broker, "cleaned")
    Producer(broker, "cleaned").transact({sender.partition: [encode("cleaned-fine")]})
    sender.note("cleaned-fine", 0)
    marker = broker.logs[sender.partition][1]
    content = (2).to_bytes(8) + marker.content[8:]
    broker.logs[sender.partition][1] = marker._replace(offset=2, end=3, content=content)
    return sender


def lose_first_markers(broker, root):
    for topic in (*BROKEN, "committed"):
        first, marker, *later = (batch.content for batch in broker.logs[topic, 0])
        (segment,) = root.rglob(f"{topic}-0/*.log")
        if topic == "flipped":
            segment.write_bytes(b"".join([first, marker[:-1], b"\xff", *later]))
        else:
            segment.write_bytes(first)
            segment.with_name(segment_name(broker.logs[topic, 0][2].offset)).write_bytes(
                b"".join(later)
            )


@pytest.fixture(scope="module")
def nights(spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("unknown-outcomes")
    broker = Broker(random.Random(0), transaction_version=0)
    senders = [write_sends(broker, name) for name in BROKEN]
    senders += [write_cleaned(broker), write_committed(broker)]
    broker.write(root / "whole")
    lose_first_markers(broker, broker.write(root / "broken"))
    entries = [sender.declare(root) for sender in senders]
    # Only the second night declares `committed`, so no earlier run has seen its sends arrive.
    whole, broken = (
        kta.audit(root / name, output=root / "output", settings={"applications": own}, spark=spark)
        for name, own in (("whole", entries[:-1]), ("broken", entries))
    )
    return SimpleNamespace(root=root, whole=whole, broken=broken)


def ask(capsys, run, *arguments):
    capsys.readouterr()
    assert cli.run([*arguments, "--output", str(run.output), "--run-id", run.run_id]) == 0
    return " ".join(capsys.readouterr().out.split())


@pytest.mark.slow
def test_the_replay_stores_which_records_have_an_unknown_outcome(nights):
    def read(run):
        rows = run.table("silver.partition_txn").query("unknown_below_offset != 0")
        return dict(zip(rows["topic"], rows["unknown_below_offset"], strict=True))

    assert read(nights.whole) == {}
    assert read(nights.broken) == dict.fromkeys(BROKEN, 2) | {"committed": 4}


@pytest.mark.slow
@pytest.mark.parametrize("name", BROKEN)
def test_such_a_send_has_not_arrived_and_its_loss_is_not_repaired(nights, name):
    (row,) = nights.broken.table("silver.delivery").query("group_id == @name").to_dict("records")
    assert row["arrived_count"] == 1
    findings = nights.broken.table("gold.finding").query("code == 'delivery' and group_id == @name")
    assert len(findings) == 1
    assert "resolved" not in set(findings["status"])


@pytest.mark.slow
def test_such_sends_prove_no_loss(nights):
    rows = nights.broken.table("silver.delivery").query("group_id == 'committed'")
    (row,) = rows.to_dict("records")
    assert (row["arrived_count"], row["unchecked_count"], row["lost_count"]) == (1, 3, 0)


@pytest.mark.slow
@pytest.mark.parametrize("name", BROKEN)
def test_show_does_not_count_such_a_record_as_readable(nights, capsys, name):
    text = ask(capsys, nights.broken, "show", f"{name}-0")
    assert "1 readable record, 1 record of unknown outcome" in text
    assert ask(capsys, nights.broken, "show", f"{name}-0@0").startswith("UNKNOWN")
    assert ask(capsys, nights.broken, "show", f"{name}-0@2").startswith("COMMITTED")


@pytest.mark.slow
def test_the_rows_of_a_loss_are_refused_if_their_marker_is_lost(nights):
    findings = nights.whole.findings.query("code == 'delivery' and group_id == 'flipped'")
    (finding_id,) = findings["finding_id"]
    with pytest.raises(AuditError, match="offset 0 of flipped-0"):
        nights.whole.affected_records(finding_id, nights.root / "broken")


@pytest.mark.slow
def test_a_hole_of_the_cleaner_hides_no_marker_from_any_answer(nights, capsys):
    (row,) = nights.whole.table("silver.delivery").query("group_id == 'cleaned'").to_dict("records")
    assert row["arrived_count"] == 1
    assert ask(capsys, nights.whole, "trace", "cleaned-fine").startswith("ARRIVED")
    assert ask(capsys, nights.whole, "show", "cleaned-0@0").startswith("COMMITTED")
