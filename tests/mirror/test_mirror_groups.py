"""Which groups get a resume file, and what the report says beside it."""

import struct
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.bronze.cluster.messages import ListedGroup, Refusal
from pipeline.mirror.report import group_texts
from schemas.codes import OFFSETS_TOPIC
from schemas.mirror import MIRROR_OFFSET
from tests.mirror.clusters import HidingCluster
from tests.support import builders

pytestmark = pytest.mark.slow


def count_file_repeats(world):
    counts = world.group["counts"]
    return counts["resume_repeated_count"], counts["resume_max_repeated_count"]


def test_the_worked_example_of_the_module_resumes(world):
    world.east.write("pay", "old " * 10 + "| a -x b c d")
    world.west.write("east.pay", "old " * 20 + "| a b c b c d")
    for present_offset in (22, 24, 25):
        world.east.commit(f"at-{present_offset}", "pay", 13)
        world.west.commit(f"at-{present_offset}", "east.pay", present_offset)
    world.compare("--topics", "pay")
    assert {
        row["group_id"]: (row["resume_offset"], row["repeated_count"], row["skipped_count"])
        for row in world.run.read(MIRROR_OFFSET)
    } == {"at-22": (24, 2, 0), "at-24": (24, 0, 0), "at-25": (24, 0, 1)}


def test_a_two_way_mirror_places_the_group_in_the_original(world):
    world.west.write("orders", "w -x y z")
    world.east.write("west.orders", "w w x y").commit("billing", "west.orders", 3)
    world.east.write("dlq.orders", "unrelated")
    assert (world.compare("--target-prefix", "east."), world.findings) == (0, [])
    assert world.files == {"billing.csv": "east.orders,0,1\norders,0,2\n"}
    assert world.run.summary["unmirrored_topics"] == ["dlq.orders"]


@pytest.mark.parametrize("options", [(), ("--topics", "east.orders")])
def test_a_group_fails_back(world, options):
    world.east.leave("billing")
    world.west.commit("billing", "east.orders", 2)
    sides = ("--bootstrap-server", "west.invalid:1", "--target-bootstrap-server", "east.invalid:1")
    assert world.call("mirror", *sides, *options) == 0
    assert (world.files, count_file_repeats(world)) == ({"billing.csv": "orders,0,2\n"}, (0, 0))


def test_a_file_that_moves_a_group_back_says_so(world):
    world.west.commit("billing", "east.orders", 3)
    world.west.leave("billing")
    world.compare()
    assert (world.group["placements"], count_file_repeats(world)) == (["ran_on_target"], (None, 2))


def test_a_file_that_repeats_more_than_the_present_offset_says_so(world):
    world.east.write("orders", "|").commit("billing", "orders", 3)
    world.west.commit("billing", "east.orders", 2)
    assert (world.compare(), count_file_repeats(world)) == (0, (None, 3))
    assert world.group["rewound_partitions"] == ["east.orders-0"]
    assert world.group["counts"]["skipped_count"] is None


def test_the_page_has_what_the_target_lacks_in_its_table_of_groups(world):
    world.east.write("orders", "d e f g h")
    world.compare()
    page = Path(world.run.folder, "report.html").read_text()
    assert "5 records" in page.partition('id="groups"')[2].partition("</table>")[0]


def test_a_topic_that_is_left_out_makes_the_file_partial(world):
    world.east.write("pay", "p").commit("billing", "pay", 0)
    world.west.write("pay", "local")
    assert (world.compare("--target-prefix", "east."), world.files) == (0, {})
    assert world.compare("--topics", "orders") == 0
    assert (world.group["unmirrored_topics"], list(world.files)) == (["pay"], ["billing.csv"])
    assert "skips 0" not in world.screen


def test_a_streams_application_needs_its_internal_topics(world):
    world.east.write("app-r-repartition", "a b |").write(
        "app-s-changelog", "k=1 k=2", is_compacted=True
    )
    world.west.write("app-r-repartition", "a b").write("app-s-changelog", "k=1", is_compacted=True)
    world.west.write("orders", "secret-a b c")
    world.east.commit("app", "app-r-repartition", 2)
    world.east.commit("app", "orders", 3)
    options = ("--equal-names", "--group", "app")
    world.compare(*options)
    assert world.group["differing_changelogs"] == ["app-s-changelog-0"]
    assert world.files == {"app.csv": "app-r-repartition,0,2\norders,0,3\n"}
    assert (world.compare(*options, "--topics", "orders"), world.files) == (0, {})
    world.west.leave("app")
    assert (world.compare(*options), world.files) == (0, {})
    assert "app-r-repartition-0" in world.group["why_no_file"]


def test_a_share_group_is_named(world):
    log = world.east[OFFSETS_TOPIC, 0]
    metadata = builders.Rec(
        struct.pack(">h", 11) + builders.string("workers"), struct.pack(">hiqb", 0, 1, 0, 0)
    )
    log.append(builders.batch(log.end, [metadata]))
    assert (world.compare(), list(world.files)) == (0, ["billing.csv"])
    assert "workers" in world.screen.partition("TOPIC")[0]
    assert world.compare("--group", "workers") == 3
    assert world.call("show", "workers") == 0


def test_a_released_output_opens_and_its_files_are_not_called_safe(world, tmp_path):
    unpack_archive(Path(__file__).with_name("output-1.5.0.tar.xz"), tmp_path)
    for question in ((), ("billing",)):
        assert world.call("show", *question) == 0
        assert group_texts.UNSAFE_FILE in " ".join(world.screen.split())
        assert "skips 0" not in world.screen
    world.east.cluster_id = world.run.summary["source"]["cluster_id"]
    world.west.cluster_id = world.run.summary["target"]["cluster_id"]
    source, target = (f"{side.cluster_id}.invalid:1" for side in world.running)
    world.west.write("orders", "secret-a b c")
    assert (
        world.call(
            "mirror",
            "--bootstrap-server",
            source,
            "--target-bootstrap-server",
            target,
            "--equal-names",
        )
        == 0
    )


def test_the_files_of_release_1_6_stay_safe_and_its_output_goes_on(world, tmp_path):
    """Release 1.6.0 has written the archive. Never write it with newer code."""
    unpack_archive(Path(__file__).with_name("output-1.6.0.tar.xz"), tmp_path)
    for question in ((), ("billing",)):
        assert world.call("show", *question) == 0
        assert group_texts.UNSAFE_FILE not in " ".join(world.screen.split())
    assert (world.files, count_file_repeats(world)) == (
        {"billing.csv": "east.orders,0,1\n"},
        (0, 0),
    )
    world.east.commit("billing", "orders", 2)
    assert (world.compare(), world.files) == (0, {"billing.csv": "east.orders,0,2\n"})


@pytest.fixture
def hidden(world):
    """Neither side shows `__consumer_offsets`."""
    world.east = HidingCluster("east").write("orders", "a b c")
    world.west = HidingCluster("west").write("east.orders", "a a b c")
    world.east.commit("billing", "orders", 1)
    world.running[:] = world.east, world.west
    return world


def test_hidden_offsets_are_asked_for(hidden):
    hidden.east.listed["workers"] = ListedGroup("share", "Empty")
    assert (hidden.compare(), hidden.files) == (0, {"billing.csv": "east.orders,0,2\n"})
    assert "1 group" in hidden.screen.splitlines()[0]
    assert hidden.run.summary["share_groups"] == ["workers"]
    hidden.west.commit("billing", "east.orders", 3)
    assert hidden.compare() == 1
    assert ("group_would_skip", 1) in hidden.findings
    hidden.west.join("billing")
    assert (hidden.compare(), hidden.files) == (0, {})


def test_a_run_that_sees_no_group_does_not_pass(hidden):
    hidden.east.listed.clear()
    assert (hidden.compare(), hidden.run.summary["seen_group_count"]) == (3, 0)
    assert (hidden.compare("--group", "billing"), list(hidden.files)) == (0, ["billing.csv"])
    assert hidden.compare("--group", "billing,absent") == 3
    hidden.east.denied_groups.add("billing")
    assert (hidden.compare("--group", "billing"), hidden.files) == (3, {})
    assert "GROUP_AUTHORIZATION_FAILED" in hidden.screen


def test_an_unstable_offset_gives_no_file(hidden, monkeypatch):
    monkeypatch.setattr("pipeline.bronze.cluster.positions.PATIENCE_S", 0)
    hidden.east.commit("billing", "orders", Refusal("UNSTABLE_OFFSET_COMMIT", True))
    assert (hidden.compare(), hidden.files) == (3, {})


def test_asked_offsets_are_kept_for_an_outage(hidden):
    assert hidden.compare("--payloads") == 0
    hidden.running.remove(hidden.east)
    assert (hidden.compare("--payloads"), list(hidden.files)) == (3, ["billing.csv"])
