"""The plan lists the log directories, replicas and files of an input."""

import os
import shutil

import pytest

from pipeline.bronze.inputs.plan import UNKNOWN_CLUSTER, build_plan
from pipeline.model.errors import UsageError
from tests.bronze.inputs.reading import DUMPS, LOG, plan_inputs
from tests.support import builders
from tests.support.log_layout import LogDir, segment_name, topic_id


def write_broker(root, node_id=1, cluster="model"):
    directory = LogDir(root, node_id, cluster)
    directory.segment("orders", 0, [builders.batch(0, 3, partition_leader_epoch=4)])
    return directory.finish()


def test_a_log_directory_gives_its_broker_checkpoints_and_epochs(tmp_path):
    write_broker(tmp_path, 7)
    plan = plan_inputs(tmp_path)
    (directory,) = plan.log_dirs
    assert (directory.broker_id, directory.cluster_id, directory.copy) == (7, plan.cluster_id, 0)
    assert (directory.is_clean_shutdown, directory.has_checkpoints) == (True, True)
    assert directory.high_watermarks == {("orders", 0): 3} == directory.recovery_points
    (replica,) = plan.replicas
    assert (replica.topic, replica.partition, replica.suffix) == ("orders", 0, "")
    assert replica.leader_epochs == ((4, 0),)
    (file,) = plan.files
    assert (file.kind, file.base_offset, file.size) == ("log", 0, os.path.getsize(file.path))
    assert (plan.unread, plan.skipped) == ((), ())


@pytest.mark.parametrize(
    ("inputs", "names"),
    [
        (["a"], ["broker-1/orders-0"]),
        (["a", "b"], ["a/broker-1/orders-0", "b/broker-1/orders-0"]),
        (["old/x", "new/x"], ["new/x/broker-1/orders-0", "old/x/broker-1/orders-0"]),
        (["a", "a"], ["broker-1/orders-0"]),
        (
            ["a/broker-1/orders-0", "b/broker-1/orders-0"],
            ["a/broker-1/orders-0", "b/broker-1/orders-0"],
        ),
    ],
)
def test_names_of_several_inputs_differ(inputs, names, tmp_path):
    for folder in {name.removesuffix("/broker-1/orders-0") for name in inputs}:
        write_broker(tmp_path / folder)
    plan = build_plan([str(tmp_path / name) for name in inputs])
    assert sorted(replica.name for replica in plan.replicas) == names
    assert sorted(os.path.dirname(file.name) for file in plan.files) == names


def test_ids_do_not_depend_on_where_the_copy_lies(tmp_path):
    write_broker(tmp_path / "a")
    (tmp_path / "a" / "broker-1" / "meta.properties").unlink()
    shutil.copytree(tmp_path / "a", tmp_path / "b")
    first, second = plan_inputs(tmp_path / "a"), build_plan([f"file://{tmp_path / 'b'}"])
    assert first.replicas[0].replica_id == second.replicas[0].replica_id
    assert [file.segment_id for file in first.files] == [file.segment_id for file in second.files]
    assert first.cluster_id == UNKNOWN_CLUSTER


def test_two_brokers_without_ids_stay_two(tmp_path):
    for number in (1, 2):
        (write_broker(tmp_path, number) / "meta.properties").unlink()
    assert len({replica.replica_id for replica in plan_inputs(tmp_path).replicas}) == 2


def test_a_partition_directory_and_a_single_file_are_inputs(tmp_path):
    partition = write_broker(tmp_path) / "orders-0"
    for input_path in (partition, partition / LOG):
        (replica,) = plan_inputs(input_path).replicas
        assert (replica.topic, replica.partition) == ("orders", 0)
    loose = tmp_path / "loose \x1b[31m" / segment_name(12)
    loose.parent.mkdir()
    shutil.copy(partition / LOG, loose)
    (file,) = plan_inputs(loose).files
    assert (file.topic, file.base_offset) == ("loose \\x1b[31m", 12)


def test_inputs_that_overlap_are_read_once(tmp_path):
    top = write_broker(tmp_path)
    partition = top / "orders-0"
    file = partition / LOG
    for inputs in ([tmp_path, top], [partition, tmp_path], [file, tmp_path], [file, file]):
        plan = plan_inputs(*inputs)
        assert [file.path for file in plan.files] == [str(file)]
        assert len(plan.replicas) == 1


def test_an_input_that_does_not_exist_is_a_usage_error(tmp_path):
    with pytest.raises(UsageError, match=str(tmp_path / "none")):
        plan_inputs(tmp_path / "none")


def test_an_empty_folder_is_a_plan_without_files(tmp_path):
    plan = build_plan([str(tmp_path)], cluster_id="given")
    assert (plan.files, plan.replicas, plan.cluster_id) == ((), (), "given")


def test_two_clusters_are_a_usage_error(tmp_path):
    write_broker(tmp_path, 1, cluster="one")
    write_broker(tmp_path, 2, cluster="other")
    with pytest.raises(UsageError) as raised:
        plan_inputs(tmp_path)
    assert all(topic_id(name) in str(raised.value) for name in ("one", "other"))


def test_files_that_are_not_current_are_noted_and_not_read(tmp_path):
    top = write_broker(tmp_path)
    partition = top / "orders-0"
    for suffix in ("deleted", "cleaned", "swap"):
        (partition / f"{LOG}.{suffix}").write_bytes(b"x")
    shutil.copytree(partition, top / f"old-0.{'b' * 32}-delete")
    (partition / "notes.txt").write_text("hello")
    plan = plan_inputs(tmp_path)
    assert [file.path for file in plan.files] == [str(partition / LOG)]
    reasons = [file.reason for file in plan.skipped]
    assert (reasons.count("not_replayed"), reasons.count("foreign")) == (7, 1)


def test_broken_metadata_is_reported_and_empty_files_are_ignored(tmp_path):
    top = write_broker(tmp_path)
    (top / "replication-offset-checkpoint").write_text("0\n3\norders 0 1\n")
    (top / "recovery-point-offset-checkpoint").write_bytes(b"")
    (top / "meta.properties").write_text("node.id=²\ncluster.id=c\n")
    plan = plan_inputs(tmp_path)
    assert [file.name for file in plan.unread] == ["broker-1/replication-offset-checkpoint"]
    (directory,) = plan.log_dirs
    assert (directory.broker_id, directory.high_watermarks) == (None, {})
    assert not directory.has_checkpoints


def test_a_text_beside_log_directories_is_skipped_and_changes_nothing(tmp_path):
    write_broker(tmp_path / "copy", 7)
    alone = plan_inputs(tmp_path / "copy")
    text = DUMPS / "03-open-transaction.txt"
    shutil.copy(text, tmp_path / "copy" / "ticket.txt")
    beside = plan_inputs(tmp_path / "copy")
    assert (beside.replicas, beside.unread) == (alone.replicas, alone.unread)
    assert any(file.name.startswith("ticket.txt") for file in beside.skipped)
    assert [replica.source for replica in plan_inputs(text).replicas] == ["text"]
    with pytest.raises(UsageError, match=text.name):
        build_plan([str(tmp_path / "copy"), str(text)])


def test_a_refused_folder_is_named_with_its_input(tmp_path):
    write_broker(tmp_path / "a")
    top = write_broker(tmp_path / "b")
    shutil.copytree(top / "orders-0", top / "orders-0.bak")
    (folder,) = plan_inputs(tmp_path / "a", tmp_path / "b").unread
    assert folder.name == "b/broker-1/orders-0.bak"
