"""A mirror from a simulated Redpanda, whose transactions skip offsets and whose groups have to be asked."""

import pytest

from pipeline.bronze.cluster.messages import ListedGroup
from tests.mirror.world import TARGET
from tests.team.service import ORDERS, Redpanda

pytestmark = pytest.mark.slow


class MirroredRedpanda(Redpanda):
    def list_groups(self, broker):
        return dict.fromkeys(self.groups, ListedGroup("consumer", "Empty"))


def compare(world, mirrored_ids):
    """The source has the orders 0 to 12 in two transactions, and its group has read the first ten."""
    source = MirroredRedpanda()
    source.relay("billing", range(10))
    source.write(ORDERS.topic, range(10, 13))
    world.running.append(source)
    world.west.write(ORDERS.topic, " ".join(f"{number}=value" for number in mirrored_ids))
    options = ("--equal-names", "--topics", ORDERS.topic)
    return world.call(
        "mirror", "--bootstrap-server", f"{source.cluster_id}.invalid:1", *TARGET, *options
    )


def test_a_whole_mirror_passes_and_places_the_group(world):
    assert (compare(world, range(13)), world.findings) == (0, [])
    assert world.files == {"billing.csv": f"{ORDERS.topic},0,10\n"}


def test_a_record_that_is_lost_beside_a_skipped_offset_fails(world):
    assert (compare(world, [*range(10), 11, 12]), world.findings) == (1, [("lost_records", 1)])
