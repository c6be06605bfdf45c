"""Two log directories of one broker are either its disks or two copies of the same disk."""

import re
import shutil

import pytest

from tests.bronze.inputs.reading import LOG, plan_inputs, write_files
from tests.support.builders import batch
from tests.support.log_layout import LogDir, meta_properties, offset_checkpoint, partition_metadata


def write_disk(root, partitions, *, broker=1, record_count=3, has_id=False):
    """Writes a log directory with partitions like `a-0 b-1`. Before Kafka 3.7 it has no `directory.id`."""
    log_dir = LogDir(root, broker)
    for name in partitions.split():
        log_dir.segment(name[0], int(name[2]), [batch(0, record_count, partition_leader_epoch=4)])
    properties = meta_properties(broker, disk=root.name)
    if not has_id:
        properties = re.sub(b"directory.id=.*\n", b"", properties)
    return write_files(log_dir.finish(), {"meta.properties": properties})


def list_copies(root):
    return [log_dir.copy for log_dir in plan_inputs(root).log_dirs]


@pytest.mark.parametrize(
    ("old", "new", "has_id", "is_moved"),
    [
        pytest.param("a-0 b-0", "a-0 c-0", True, True, id="directory ids"),
        pytest.param("a-0 b-0", "a-0 c-0", False, False, id="half in common"),
        pytest.param("a-0 b-0 b-1", "a-0 c-0 c-1", False, True, id="little in common"),
        pytest.param("a-0 b-0", "a-0 b-1", False, True, id="a topic is spread over both"),
    ],
)
def test_a_partition_that_moved_counts_on_its_new_disk(tmp_path, old, new, has_id, is_moved):
    write_disk(tmp_path / "old", old, record_count=2, has_id=has_id)
    write_disk(tmp_path / "new", new, record_count=5, has_id=has_id)
    plan = plan_inputs(tmp_path)
    skipped = {(file.name.rpartition("/")[0], file.reason) for file in plan.skipped}
    assert skipped == ({("old/broker-1/a-0", "not_replayed")} if is_moved else set())
    assert len(plan.replicas) == len(f"{old} {new}".split()) - is_moved
    assert list_copies(tmp_path) == ([0, 0] if is_moved else [0, 1])


def test_a_partition_that_is_still_moving_makes_no_copy(tmp_path):
    source, target = write_disk(tmp_path / "1", "a-0"), write_disk(tmp_path / "2", "b-0")
    shutil.copytree(source / "a-0", target / f"a-0.{'a' * 32}-future")
    assert list_copies(tmp_path) == [0, 0]
    assert [replica.suffix for replica in plan_inputs(tmp_path).replicas] == ["", "future", ""]


def test_equal_checkpoints_show_two_copies_of_selected_topics(tmp_path):
    checkpoint = offset_checkpoint({(topic, number): 3 for topic in "bc" for number in (0, 1)})
    for topic in "bc":
        disk = write_disk(tmp_path / topic, f"a-0 {topic}-0 {topic}-1")
        (disk / "recovery-point-offset-checkpoint").write_bytes(checkpoint)
    assert list_copies(tmp_path) == [0, 1]


def test_a_spread_topic_proves_no_disks_if_another_broker_was_copied_twice(tmp_path):
    for night in "01":
        write_disk(tmp_path / night, f"a-0 b-{night}")
        write_disk(tmp_path / night, "c-0", broker=2)
    assert list_copies(tmp_path) == [0, 0, 1, 1]
    assert not plan_inputs(tmp_path).skipped


def test_a_spread_topic_proves_no_disks_without_checkpoints(tmp_path):
    for night in "01":
        (write_disk(tmp_path / night, f"a-0 b-{night}") / "replication-offset-checkpoint").unlink()
    assert list_copies(tmp_path) == [0, 1]


def test_the_greater_log_end_counts_even_if_the_cleaner_merged_its_segments(tmp_path):
    new, old = (write_disk(tmp_path / disk, "a-0", has_id=True) / "a-0" for disk in ("new", "old"))
    write_files(new, {LOG: batch(0, 3) + batch(40, 3)})
    write_files(old, {f"{20:020d}.log": batch(20, 3)})
    assert [replica.name for replica in plan_inputs(tmp_path).replicas] == ["new/broker-1/a-0"]


def test_two_incarnations_of_a_topic_are_one_copy(tmp_path):
    for number in (0, 1):
        disk = write_disk(tmp_path / str(number), "a-0")
        (disk / "a-0/partition.metadata").write_bytes(partition_metadata("a", number))
    assert list_copies(tmp_path) == [0, 0]
    assert len({replica.replica_id for replica in plan_inputs(tmp_path).replicas}) == 2


def test_a_copy_inside_another_is_a_copy_of_its_own(tmp_path):
    write_disk(write_disk(tmp_path, "a-0") / "old", "a-0")
    assert list_copies(tmp_path) == [0, 1]
