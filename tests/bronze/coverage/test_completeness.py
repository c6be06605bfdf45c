"""What `doctor` finds missing in a copy. Archives and trees give the same result, and unknown is never clean."""

import re
import shutil
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from jobs import doctor
from pipeline.bronze.coverage.completeness import CopyGap, UnknownCompleteness, find_gaps
from pipeline.bronze.inputs.exports import COLUMNS
from pipeline.bronze.inputs.metadata import HIGH_WATERMARKS, META_PROPERTIES
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.errors import UsageError
from tests.bronze.inputs.test_archives import KINDS, pack
from tests.planting.copied import read_checkpoint
from tests.support.recordings import recording

DUMPS = Path(__file__).parents[2] / "dumps"


def list_gaps(path: Path) -> list[CopyGap]:
    result = find_gaps(str(path))
    assert isinstance(result, list)
    return result


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    """A whole copy that a test may damage."""
    return Path(shutil.copytree(recording("06") / "logs", tmp_path / "logs"))


@pytest.mark.parametrize("kind", KINDS)
def test_an_archive_has_the_same_gaps_as_its_tree(copy: Path, tmp_path: Path, kind: str) -> None:
    assert list_gaps(pack(tmp_path / f"whole{kind}", copy)) == list_gaps(copy) == []
    for partition in copy.rglob("h-topic-1"):
        shutil.rmtree(partition)
    for file in copy.rglob(META_PROPERTIES):
        file.unlink()
    from_tree, packed = list_gaps(copy), list_gaps(pack(tmp_path / f"poor{kind}", copy))
    assert [gap[1:] for gap in packed] == [gap[1:] for gap in from_tree]
    descriptions = " ".join(gap.what for gap in packed)
    assert "h-topic-1" in descriptions
    assert META_PROPERTIES in descriptions
    assert packed[0].folder.startswith(str(tmp_path / f"poor{kind}"))


def test_what_cannot_be_read_is_named_once(copy: Path) -> None:
    for checkpoint in copy.rglob(HIGH_WATERMARKS):
        # The recording leaves out its empty partitions, which only the checkpoint excuses.
        for topic, number in read_checkpoint(checkpoint):
            folder = checkpoint.with_name(f"{topic}-{number}")
            if not folder.exists():
                folder.mkdir()
                (folder / f"{0:020d}.log").touch()
        checkpoint.write_bytes(b"\xff\xff")
    (only,) = list_gaps(copy)
    assert only.folder.endswith(HIGH_WATERMARKS)
    assert only.fix


def test_a_compressed_segment_is_not_to_be_copied_again(copy: Path) -> None:
    (next(copy.rglob("h-topic-1")) / f"{999:020d}.log.gz").write_bytes(b"\x1f\x8b")
    (only,) = list_gaps(copy)
    assert "gunzip" in only.what
    assert only.fix is None


def test_a_copy_without_any_coordinator(copy: Path) -> None:
    for partition in [*copy.rglob("__transaction_state-*")]:
        shutil.rmtree(partition)
    assert "__transaction_state" in list_gaps(copy)[-1].what


def write_export(folder: Path) -> Path:
    folder.mkdir()
    values = {name: pa.array([b"x"]) for name in ("key", "value")}
    values |= {"topic": pa.array(["__transaction_state"]), "partition": pa.array([0], pa.int32())}
    values |= {"offset": pa.array([0]), "timestamp": pa.array([0], pa.timestamp("ms"))}
    pq.write_table(pa.table({name: values[name] for name in COLUMNS}), folder / "part-0.parquet")
    return folder


@pytest.mark.spark
def test_the_completeness_of_texts_and_exports_is_unknown(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for path in (DUMPS / "01-commit.txt", write_export(tmp_path / "export")):
        result = find_gaps(str(path))
        assert isinstance(result, UnknownCompleteness)
        assert doctor.run([str(path)], str(tmp_path / "out")) in (2, 3), "never clean"
        assert re.search(f"(?m)^unsure copy .*{re.escape(result.why)}", capsys.readouterr().out)


def test_the_plan_counts_the_bytes_of_each_input(copy: Path, tmp_path: Path) -> None:
    small = recording("07") / "logs"
    both = build_plan([str(copy), str(small)])
    assert both.input_bytes == (
        *build_plan([str(copy)]).input_bytes,
        *build_plan([str(small)]).input_bytes,
    )
    assert sum(both.input_bytes) == sum(file.size for file in both.files)


def test_an_input_that_is_not_there(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="nothing"):
        find_gaps(str(tmp_path / "nothing"))
