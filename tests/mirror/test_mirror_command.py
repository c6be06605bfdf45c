"""The command `mirror` between two served clusters: verdicts, files, errors, and the output that it leaves."""

import json
import re
import shlex
import shutil
import time
from pathlib import Path
from unittest import mock

import pytest

from jobs import lock
from pipeline.mirror import audit
from pipeline.mirror.stored_runs import list_stored_runs
from pipeline.model.assumptions import Assumption
from tests.mirror.clusters import copy_both
from tests.mirror.world import SOURCE, TARGET
from tests.support import builders

slow = pytest.mark.slow


def test_a_sound_mirror_passes_and_keeps_no_payload(world, tmp_path):
    login = tmp_path / "west.properties"
    login.write_text("client.id=of-west")
    world.east.write("orders", "d e").write("local", "x")
    world.east.commit("billing", "orders", 3, transactional=True, producer_id=7, producer_epoch=0)
    world.west.commit("billing", "east.orders", 0)
    assert world.compare("--target-command-config", login) == 0
    assert world.screen.startswith("PASSED: A failover now would lose 2 records and repeat 1.\n")
    assert world.files == {"billing.csv": "east.orders,0,1\n"}
    assert "west.invalid:1 --command-config <admin.properties> --group billing" in world.screen
    assert world.west.connection.client_id == "of-west" != world.east.connection.client_id
    assert world.run.summary["unmirrored_topics"] == ["local"]
    assert {path.name for path in world.output.iterdir() if path.is_dir()} == {"gold", "runs"}


def test_both_ends_are_fixed_before_anything_is_read(world):
    def produce(key, offset):
        word = f"new-{world.east['orders', 0].end}"
        world.east.write("orders", word)
        world.west.write("east.orders", word)

    world.east.before_fetch = world.west.before_fetch = produce
    assert world.compare("--format", "json") == 0
    (topic,) = json.loads(world.screen)["topics"]
    assert topic["counts"]["source_count"] == topic["counts"]["target_count"] == 3


@slow
@pytest.mark.parametrize("side", ["east", "west"])
def test_retention_during_the_comparison_is_no_fault(world, side):
    cluster = getattr(world, side)
    cluster.answer_bytes = 1
    offsets = []

    def expire(key, offset):
        offsets.append((key, offset))
        if offset == 1 and offsets.count((key, 1)) == 2:
            cluster[key].start = 2

    cluster.before_fetch = expire
    assert world.compare() == 0
    assert world.run.summary["topics"][0]["counts"]["mirrored_count"] == 1


@slow
def test_repeats_fail_only_an_exactly_once_mirror_and_can_be_suppressed(world, tmp_path):
    world.west.write("east.orders", "b c")
    assert (world.compare(), world.compare("--exactly-once")) == (0, 1)
    (finding,) = world.run.findings
    assert finding.status == "open"
    file = tmp_path / "accepted.yaml"
    entry = {"code": "mirror", "scope": {"finding_id": finding.finding_id}, "reason": "a crash"}
    file.write_text(
        json.dumps({"suppressions": [entry | {"owner": "ops", "expires": "2999-01-01"}]})
    )
    assert world.compare("--exactly-once", "--suppressions", file, "--keep-runs", 2) == 0
    assert len(list(world.output.glob("runs/*/report.html"))) == 2


def test_a_skip_fails_the_run_and_show_explains_it(world):
    world.west.commit("billing", "east.orders", 3)
    assert world.compare() == 1
    assert world.findings == [("group_would_skip", 2)]
    for question, answer in (
        (world.run.findings[0].finding_id[:6], "orders-0 offsets 1..2"),
        ("billing", "--from-file"),
        ("east.orders-0", "compared"),
    ):
        assert world.call("show", question) == 0
        assert answer in world.screen
    assert world.call("show", "biling") == 2
    assert "billing" in world.errors


@slow
def test_a_group_that_has_moved_does_not_fail_the_run(world):
    world.west.commit("billing", "east.orders", 3)
    world.west.join("billing")
    assert (world.compare(), world.findings, world.files) == (0, [], {})
    world.west.leave("billing")
    assert world.compare() == 3
    assert world.findings == [("group_would_skip", 2, Assumption.GROUP_HAS_NOT_MOVED)]


@slow
def test_an_offset_beyond_the_target_depends_on_the_consumer(world):
    world.west.commit("billing", "east.orders", 50)
    assert world.compare() == 3
    assert world.findings == [("group_would_skip", 2, Assumption.RESETS_TO_LATEST)]
    world.east.commit("billing", "orders", 3)
    assert world.compare() == 0
    assert world.run.summary["groups"][0]["unplaced_count"] == 1


@slow
@pytest.mark.parametrize(
    ("originals", "copies", "later", "findings"),
    [
        ("j=1 k=1 m=1", "j=1 . m=1", "k=2", []),
        ("j=1 . m=1", "j=1 k=1 m=1", "k=2", []),
        ("j=1 k=1 m=1", "j=1 . m=1", "other=2", [("lost_records", 1)]),
    ],
)
def test_a_value_that_a_cleaner_replaces_during_the_run_is_no_fault(
    world, originals, copies, later, findings
):
    world.east.write("prices", originals, is_compacted=True).commit("billing", "prices", 3)
    world.west.write("east.prices", copies, is_compacted=True)

    def update(key, offset):
        world.east.write("prices", later, is_compacted=True)
        world.west.write("east.prices", later, is_compacted=True)

    world.east.before_fetch = update
    assert (world.compare("--topics", "prices"), world.findings) == (len(findings), findings)
    assert world.files == {"billing.csv": "east.prices,0,3\n"}


@slow
def test_a_cleaner_that_replaces_all_values_does_not_hide_a_stopped_mirror(world):
    world.east.write("prices", ". . .", is_compacted=True)
    world.west.write("east.prices", "k=1", is_compacted=True)
    world.east.before_fetch = lambda *_: world.east.write("prices", "k=4", is_compacted=True)
    assert (world.compare("--topics", "prices"), world.findings) == (3, [])
    assert world.run.summary["topics"][0]["counts"]["target_superseded_count"] == 1


def test_names_stay_text(world):
    names = ["../../up", "/etc/x", "..", "-a $(b) <script>", "Billing", "x" * 300]
    for name in names:
        world.east.commit(name, "orders", 2)
    world.east.write("t" * 90, "a")
    world.west.write("east." + "t" * 90, "a")
    assert world.compare() == 0
    assert len(set(map(str.lower, world.files))) == len(names) + 1
    for group in world.run.summary["groups"]:
        words = shlex.split(group["command"].replace("--group=", "--group "))
        assert words[4] == group["group_id"]
        assert Path(words[-2]).resolve(strict=True).parent == Path(world.run.folder, "resume")
    assert "$(b) <script>" not in Path(world.run.folder, "report.html").read_text()
    assert all(len(line) <= 80 or str(world.output) in line for line in world.screen.splitlines())


@slow
def test_only_a_brokers_clock_or_an_earlier_run_shows_a_stop(world):
    world.east.write("orders", "d e", timestamp_ms=1000)
    assert world.compare() == 0
    with mock.patch("time.time_ns", return_value=time.time_ns() + 3600 * 10**9):
        assert (world.compare(), world.findings) == (1, [("stopped", 2)])
        world.west.write("east.orders", "d")
        assert world.compare() == 0
    world.east.write("stamped", "a b", timestamp_ms=1000, log_append_time=True)
    world.east.write("blocked", "a ?b c", timestamp_ms=1000, log_append_time=True)
    world.west.write("east.stamped", "a").write("east.blocked", "a")
    assert world.compare() == 1
    assert [(row.label, row.topic) for row in world.run.findings] == [("stopped", "stamped")]


@slow
@pytest.mark.parametrize(("copied", "code"), [("d e f", 0), ("e f", 3)])
def test_lag_that_retention_takes_is_a_doubt(world, copied, code):
    world.east.write("orders", "d e")
    assert world.compare() == 0
    world.east.write("orders", "| f")
    world.west.write("east.orders", copied)
    assert world.compare() == code


@slow
def test_what_a_file_leaves_out_is_named(world):
    world.east.write("orders", "p", partition=1).write("pay", "q").commit("billing", "pay", 0)
    world.west.write("east.orders", "p", partition=1).write("east.pay", "q")
    assert world.compare() == 0
    del world.west["east.pay", 0], world.west["__consumer_offsets", 0]
    assert world.compare() == 3
    (group,) = world.run.summary["groups"]
    assert (group["unused_partitions"], group["unmirrored_topics"]) == (["orders-1"], ["pay"])
    assert not group["are_members_known"]


@slow
def test_plain_folders_are_neither_cut_nor_compared_with_themselves(world, tmp_path):
    source, target = copy_both(tmp_path, world.east, world.west)
    (target / "broker-1/copy.json").unlink()
    arguments = ("mirror", "--input", source, "--target-input")
    assert world.call(*arguments, target) == 0
    (file,) = target.glob("*/east.orders-0/*.log")
    file.write_bytes(file.read_bytes()[: -len(builders.batch(2))])
    assert world.call(*arguments, target) == 3
    assert world.call(*arguments, source / "broker-1/orders-0") == 2


def test_missing_partitions_and_named_topics(world):
    world.east.write("orders", "x y", partition=1).write("local", "z")
    world.east.commit("billing", "orders", 1, partition=1)
    assert world.compare("--topics", "orders,local") == 1
    assert world.findings == [("missing_partition", 1), ("missing_partition", 2)]
    assert not world.files


@slow
def test_a_transform_is_a_doubt_and_no_loss(world):
    world.west.write("orders", "A B C")
    assert (world.compare("--equal-names"), world.findings, world.files) == (3, [], {})
    assert world.run.summary["failover"] is None
    assert world.compare() == 2
    world.west.write("east.heartbeats", "")
    assert world.compare() == 0


@slow
@pytest.mark.parametrize("is_source_denied", [True, False])
def test_a_denied_topic_is_no_pass(world, is_source_denied):
    if is_source_denied:
        world.east.hidden_topics = {"pay"}
        world.west.write("east.pay", "a")
    else:
        world.west.hidden_topics = {"east.pay"}
        world.east.write("pay", "a")
    assert (world.compare(), world.findings) == (3, [])
    assert "TOPIC_AUTHORIZATION_FAILED" in world.screen


@pytest.mark.parametrize(
    ("arguments", "code", "named"),
    [
        (SOURCE, 2, "--target-input"),
        (TARGET, 2, "--input"),
        ((*SOURCE, TARGET[0], SOURCE[1]), 2, "same cluster"),
        ((*SOURCE, TARGET[0], "down.invalid:1"), 4, "--target-bootstrap-server"),
        ((*TARGET, SOURCE[0], "down.invalid:1"), 4, "source"),
        ((*SOURCE, *TARGET, "--target-prefix", "east"), 2, "east.orders"),
        ((*SOURCE, *TARGET, "--target-prefix", "a/"), 2, "--target-prefix"),
        ((*SOURCE, *TARGET, "--topics", "ordres"), 2, "orders"),
        ((*SOURCE, *TARGET, "--group", "biling"), 2, "billing"),
    ],
)
def test_mistakes(world, arguments, code, named):
    assert world.call("mirror", *arguments) == code
    assert named in world.errors


def test_what_cannot_be_compared_is_refused(world, tmp_path):
    world.east.fetch_into(tmp_path / "headers")
    assert world.call("mirror", "--input", tmp_path / "headers", *TARGET) == 2
    assert "--payloads" in world.errors
    (tmp_path / "audit.yaml").write_text("redact: true")
    assert world.compare("--conf", tmp_path / "audit.yaml") == 2
    with lock.hold(str(world.output)):
        assert world.compare() == 4
    world.west.write("north.orders", "n")
    assert world.compare() == 2
    assert "north.orders" in world.errors


@slow
@pytest.mark.parametrize("is_cut", [True, False])
def test_a_damaged_copy_is_no_loss(world, tmp_path, is_cut):
    source, target = copy_both(tmp_path, world.east, world.west)
    (file,) = target.glob("*/east.orders-0/*.log")
    data = file.read_bytes()
    last_size = len(builders.batch(2))
    file.write_bytes(data[:-last_size] if is_cut else data.replace(b"secret", b"Secret"))
    assert world.call("mirror", "--input", source, "--target-input", target) == 3
    assert (world.findings, world.files) == ([], {})


@slow
@pytest.mark.parametrize("is_interrupted", [False, True])
def test_the_kept_copy_is_continued_and_stands_in(world, is_interrupted):
    assert world.compare("--payloads") == 0
    asked = []
    world.east.write("orders", "d").before_fetch = lambda *place: asked.append(place)
    assert world.compare("--payloads") == 0
    assert min(offset for key, offset in asked if key.topic == "orders") == 2
    if is_interrupted:
        world.east.before_fetch = mock.Mock(side_effect=KeyboardInterrupt)
        assert world.compare("--payloads") == 4
    world.running.remove(world.east)
    world.west.write("east.orders", "d e").commit("billing", "east.orders", 2)
    assert world.compare("--payloads") == 3
    assert world.findings == [("group_would_skip", 1, Assumption.SOURCE_COPY_IS_CURRENT)]
    assert world.files == {"billing.csv": "east.orders,0,1\n"}
    assert (world.run.summary["source"]["as_of_ms"] is None) == is_interrupted


@slow
def test_a_run_that_dies_does_not_count_and_leaves_nothing_to_the_next(world):
    assert world.compare("--run-id", "first") == 0
    with mock.patch.object(audit, "render_page_files", side_effect=KeyboardInterrupt):
        assert world.compare("--run-id", "second") == 4
    assert world.call("show") == 0
    assert "first" in world.errors
    world.west.join("billing")
    assert (world.compare("--run-id", "second"), world.files) == (0, {})


def test_audits_and_mirrors_do_not_share_tables(world):
    (world.output / "bronze").mkdir(parents=True)
    assert world.compare() == 0
    assert {path.name for path in world.output.iterdir()} == {"bronze", "mirror"}
    world.output /= "mirror"
    for command in (("audit", *SOURCE), ("gate",), ("report",), ("detect",), ("publish", "db")):
        assert world.call(*command) == 2
        assert "command mirror" in world.errors
    assert (world.call("show"), world.errors) == (0, "")
    world.east.cluster_id = "north"
    assert world.call("mirror", SOURCE[0], "north.invalid:1", *TARGET) == 2
    assert len(list_stored_runs(str(world.output))) == 1


def test_archives_are_compared_like_folders(world, tmp_path):
    source, target = (
        shutil.make_archive(copy, "gztar", copy)
        for copy in copy_both(tmp_path, world.east, world.west)
    )
    assert world.call("mirror", "--input", source, "--target-input", target) == 0
    assert world.files == {"billing.csv": "east.orders,0,1\n"}


@slow
@pytest.mark.parametrize("is_copy_of_release", [False, True])
def test_the_kept_copy_notices_a_tombstone_that_it_has_missed(world, is_copy_of_release):
    world.east.write("users", "k=1 j=1", is_compacted=True)
    world.west.write("east.users", "k=1 j=1", is_compacted=True)
    assert world.compare("--payloads") == 0
    world.east.write("users", "m=1 k= n=1", is_compacted=True)
    log = world.west["east.users", 0]
    del log.batches[0]
    log.append(
        builders.batch(2, [builders.Rec(b"m", b"1"), builders.Rec(b"n", b"1", offset_delta=2)])
    )
    if is_copy_of_release:
        with mock.patch("pipeline.bronze.cluster.fetch.log._LogWriter._check_records"):
            assert world.compare("--payloads") == 1
        (file,) = world.output.glob("fetched/target/*/east.users-0/fetched.json")
        state = json.loads(file.read_text())
        del state["may_miss_tombstones"]
        file.write_text(json.dumps(state))
    assert (world.compare("--payloads"), world.findings) == (0, [])


def test_records_before_an_emptied_marker_do_not_take_the_next_outcome(world):
    log = world.east.write("orders", "?d")["orders", 0]
    log.append(
        builders.batch(
            4,
            [],
            producer_id=2,
            producer_epoch=0,
            transactional=True,
            control=True,
            last_offset_delta=0,
        )
    )
    log.append(builders.marker(5, builders.ABORT, producer_id=2))
    world.west.write("east.orders", "d")
    assert (world.compare(), world.findings, world.files) == (3, [], {})
    assert "offset 4" in world.run.summary["could_not_judge"][0]


@slow
def test_a_mirror_that_began_at_the_end_is_stopped_only_if_new_records_wait(world):
    old = {"timestamp_ms": 1000, "log_append_time": True}
    world.east.write("orders", "p q", partition=1, **old)
    world.west.write("east.orders", "", partition=1)
    assert (world.compare(), world.findings) == (
        3,
        [("missing_start", 2, Assumption.MIRROR_COPIES_HISTORY)],
    )
    world.east.write("orders", "r", partition=1, **old)
    assert (world.compare(), world.findings) == (1, [("stopped", 3)])


def test_the_numbers_of_the_screen_add_up_and_reach_the_metrics(world):
    world.east.write("pay", "n o p q r s").write("changed", "a")
    world.west.write("east.pay", "q s").write("east.changed", "A")
    assert world.compare() == 1
    assert re.findall(r"(\d+)\srecord", world.screen.partition("TOPIC")[0]) == ["4", "1", "3"]
    metrics = (world.output / "runs/latest/metrics.prom").read_text()
    samples = [line for line in metrics.splitlines() if not line.startswith("#")]
    start = r'kafka_transaction_audit_mirror_\w+\{cluster_id="east",target_cluster_id="west"'
    assert all(re.match(start, line) for line in samples)
    assert 'verdict="failed"} 1' in metrics
    assert 'target_topic="east.pay",outcome="lost"} 1' in metrics
    assert "east.changed" not in metrics


def test_local_and_internal_topics_are_listed_and_a_users_heartbeats_are_compared(world):
    world.east.write("_schemas", "e").write("heartbeats", "h").write("device.heartbeats", "a b c")
    world.west.write("_schemas", "w").write("east.heartbeats", "h").write(
        "east.device.heartbeats", "a c"
    )
    assert (world.compare(), world.findings) == (1, [("lost_records", 1)])
    summary = world.run.summary
    assert (summary["unmirrored_topics"], summary["could_not_judge"]) == (["_schemas"], [])
    assert "--equal-names" in world.screen
    assert " heartbeats" in summary["not_checked"][-1]
