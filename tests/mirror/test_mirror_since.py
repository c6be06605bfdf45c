"""`--since` bounds what `mirror` reads, and changes no resume offset."""

import pytest

from pipeline.mirror.compare import pairs
from tests.support import builders

pytestmark = pytest.mark.slow
WORDS = [f"k{number}=v@{number}" for number in range(300)]
SINCE = ("--topics", "long", "--since", builders.NOW_MS + 290)


@pytest.fixture
def read_offsets(world, monkeypatch):
    """The offsets from which either side has been asked for the topic."""
    offsets = []

    def note(key, offset):
        if key.topic.endswith("long"):
            offsets.append(offset)

    monkeypatch.setattr(pairs, "CONTEXT_OFFSETS", 5)
    world.east.before_fetch = world.west.before_fetch = note
    return offsets


@pytest.mark.parametrize(
    ("source_end", "target_end", "offset", "lowest"),
    [
        (300, 300, 295, 285),
        (300, 300, 200, 195),
        (250, 250, 250, 245),
        (300, 250, 295, 200),
        (250, 300, 250, 200),
    ],
    ids=["current", "group behind", "quiet", "mirror behind", "producers moved"],
)
def test_it_reads_only_as_far_back_as_needed(
    world, read_offsets, source_end, target_end, offset, lowest
):
    world.east.write("long", " ".join(WORDS[:source_end])).commit("billing", "long", offset)
    world.west.write("east.long", " ".join(WORDS[:target_end]))
    assert world.compare(*SINCE) == 0
    assert min(read_offsets) >= lowest
    assert world.files == {"billing.csv": f"east.long,0,{min(offset, target_end)}\n"}
    assert world.run.summary["since_ms"] == SINCE[-1]
    assert world.run.summary["failover"]["lag"] == max(source_end - target_end, 0)


def test_a_loss_across_the_time_is_found(world, read_offsets):
    world.east.write("long", " ".join(WORDS))
    world.west.write("east.long", " ".join(WORDS[:260] + WORDS[293:]))
    assert (world.compare(*SINCE), world.findings) == (1, [("lost_records", 33)])


@pytest.mark.parametrize("is_compacted", [True, False])
def test_neither_a_compacted_topic_nor_the_kept_copy_is_cut(world, is_compacted):
    world.east.write("long", " ".join(WORDS))
    world.west.write("east.long", " ".join(WORDS[:1] + WORDS[2:]), is_compacted=is_compacted)
    options = () if is_compacted else ("--payloads",)
    assert (world.compare(*SINCE, *options), world.findings) == (1, [("lost_records", 1)])
    assert world.run.summary["since_ms"] is None


def test_another_writer_across_the_start_of_the_reading_is_found(world, read_offsets):
    foreign = [f"f{number}=x@288" for number in range(20)]
    world.east.write("long", " ".join(WORDS)).commit("billing", "long", 295)
    world.west.write("east.long", " ".join(WORDS[:288] + foreign + WORDS[288:]))
    world.compare(*SINCE)
    assert world.files == {"billing.csv": "east.long,0,288\n"}
