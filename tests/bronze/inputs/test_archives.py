"""Archives are read like directories and never extracted. Hostile members are reported and not opened."""

import io
import tarfile
import zipfile

import pyarrow as pa
import pytest

from pipeline.bronze.ingest import worker
from pipeline.bronze.ingest.shares import pickle_share
from pipeline.bronze.ingest.tasks import balance_tasks, list_tasks
from pipeline.bronze.inputs.plan import build_plan
from pipeline.storage import archives, files
from pipeline.storage.archives import list_members
from pipeline.storage.files import open_input, read_bounded
from pipeline.wire.errors import WireError
from tests.bronze.inputs.reading import LOG, identify_findings, plan_inputs, read_input, write_files
from tests.support import harness
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]

KINDS = (".tar", ".tar.gz", ".tgz", ".zip")


def pack(target, source, top="logs"):
    """Packs a tree into the kind of archive that the target's name says."""
    if target.suffix == ".zip":
        with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as archive:
            for file in sorted(source.rglob("*")):
                if file.is_file():
                    archive.write(file, f"{top}/{file.relative_to(source)}")
        return target
    with tarfile.open(target, "w" if target.suffix == ".tar" else "w:gz") as archive:
        archive.add(source, arcname=top)
    return target


@shared_fixture
def packed_and_plain(root, kind, name):
    logs = recording(name) / "logs"
    before = {path: path.stat().st_mtime_ns for path in logs.rglob("*")}
    archive = pack(root / f"copy{kind}", logs)
    return root, logs, before, archive, map_together(harness.find, (archive, logs))


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    "name", ["06", *(pytest.param(name, marks=pytest.mark.full) for name in ("19", "10a"))]
)
def test_an_archive_gives_the_findings_of_its_tree(packed_and_plain):
    root, logs, before, archive, (packed, plain) = packed_and_plain
    assert identify_findings(packed) == identify_findings(plain)
    assert [path.name for path in root.iterdir()] == [archive.name]
    assert {path: path.stat().st_mtime_ns for path in logs.rglob("*")} == before


@pytest.mark.parametrize("kind", KINDS)
def test_every_byte_of_a_member_is_read_from_anywhere(tmp_path, kind):
    content = bytes(range(256)) * 4000
    write_files(tmp_path / "t-0", {f"{number:020d}.log": content[number:] for number in range(3)})
    archive = pack(tmp_path / f"a{kind}", tmp_path / "t-0", "t-0")
    by_name = {member.name: member for member in list_members(str(archive))}
    assert len(by_name) == 3
    for number in (2, 0, 1):
        with open_input(by_name[f"t-0/{number:020d}.log"].path) as file:
            assert file.size == len(content) - number
            for position, length in ((500_000, 300), (10, 5), (1_023_000, 9_999), (0, 2_000_000)):
                assert file.read_at(position, length) == content[number:][position:][:length]


def test_files_of_a_compressed_archive_stay_together_in_order(tmp_path):
    logs = recording("06") / "logs"
    archive = pack(tmp_path / "a.tar.gz", logs)
    two = pack(tmp_path / "b.tgz", logs, "more")
    shares = balance_tasks(list_tasks(build_plan([str(archive), str(two)])), 4)
    assert len(shares) == 2
    for share in shares:
        paths = [task.path for task in share]
        assert paths == sorted(paths)


def write_hostile_archive(kind, path):
    if kind == ".zip":
        with zipfile.ZipFile(path, "w") as archive:
            for name in (f"../../evil-0/{LOG}", f"/abs-0/{LOG}"):
                archive.writestr(name, b"x")
            link = zipfile.ZipInfo(f"t-0/{LOG}")
            link.external_attr = 0o120777 << 16
            archive.writestr(link, "/etc/passwd")
            archive.writestr(f"ok-0/{LOG}", b"")
            archive.writestr("inner.zip", b"PK")
        return
    with tarfile.open(path, "w" if kind == ".tar" else "w:gz") as archive:
        for name, form in (
            (f"../../evil-0/{LOG}", tarfile.REGTYPE),
            (f"/abs-0/{LOG}", tarfile.REGTYPE),
            (f"t-0/{LOG}", tarfile.SYMTYPE),
            ("t-0/00000000000000000001.log", tarfile.LNKTYPE),
            ("t-0/00000000000000000002.log", tarfile.CHRTYPE),
            ("t-0/00000000000000000003.log", tarfile.FIFOTYPE),
            (f"ok-0/{LOG}", tarfile.REGTYPE),
            ("inner.zip", tarfile.REGTYPE),
        ):
            info = tarfile.TarInfo(name)
            info.type, info.linkname = form, "/etc/passwd"
            archive.addfile(info, io.BytesIO())


@pytest.mark.parametrize("kind", KINDS)
def test_hostile_members_are_reported_and_not_opened(tmp_path, kind):
    path = tmp_path / "in" / f"hostile{kind}"
    path.parent.mkdir()
    write_hostile_archive(kind, path)
    plan = plan_inputs(path.parent)
    assert [(replica.topic, replica.partition) for replica in plan.replicas] == [("ok", 0)]
    assert [(file.name.rsplit("/")[-1], file.reason) for file in plan.skipped] == [
        ("inner.zip", "foreign")
    ]
    assert len(plan.unread) == (3 if kind == ".zip" else 6)
    assert {file.reason for file in plan.unread} == {"io"}
    assert [path.name for path in tmp_path.rglob("*") if path.is_file()] == [path.name]


@pytest.mark.parametrize("form", [tarfile.GNU_FORMAT, tarfile.PAX_FORMAT])
def test_a_segment_stored_as_a_sparse_member_is_unread(tmp_path, form):
    """`tar -S` stores a preallocated segment in this way."""
    info = tarfile.TarInfo(f"copy/t-0/{LOG}")
    data = b"x" * 4096
    if form == tarfile.GNU_FORMAT:
        info.type = tarfile.GNUTYPE_SPARSE
    else:
        info.pax_headers = {
            "GNU.sparse.major": "1",
            "GNU.sparse.minor": "0",
            "GNU.sparse.name": info.name,
            "GNU.sparse.realsize": str(8 << 20),
        }
        data = b"1\n0\n4096\n".ljust(512, b"\0") + data
    info.size = len(data)
    packed = tmp_path / "copy.tar"
    with tarfile.open(packed, "w", format=form) as archive:
        archive.addfile(info, io.BytesIO(data))
    (file,) = plan_inputs(packed).unread
    assert (file.reason, file.detail) == ("io", archives.NOT_REGULAR)


@pytest.mark.parametrize("kind", KINDS)
def test_an_archive_without_a_file_is_unread(tmp_path, kind):
    """A failed packing leaves such an archive. Beside other files, its missing content would go unnoticed."""
    (tmp_path / "source" / "t-0").mkdir(parents=True)
    packed = pack(tmp_path / f"copy{kind}", tmp_path / "source")
    (file,) = plan_inputs(packed).unread
    assert (file.name, file.reason) == (f"copy{kind}", "io")


@pytest.mark.parametrize("kind", KINDS)
def test_a_cut_archive_is_reported(tmp_path, kind):
    archive = pack(tmp_path / f"a{kind}", recording("06") / "logs")
    whole = archive.read_bytes().rstrip(b"\0")
    for size in (0, 10, len(whole) // 3, len(whole) // 2, len(whole) - 3):
        archive.write_bytes(whole[:size])
        assert archive.name in [file.name for file in plan_inputs(archive).unread], size


@pytest.mark.parametrize("rest", [b"", b"x" * 100, b"x" * 2048], ids=len)
def test_a_tar_that_breaks_off_between_two_members_is_read_that_far(tmp_path, rest):
    write_files(tmp_path, {"a.tar": tarfile.TarInfo(f"t-0/{LOG}").tobuf() + rest})
    plan = plan_inputs(tmp_path)
    assert [file.name for file in (*plan.files, *plan.unread)] == [f"a.tar/t-0/{LOG}", "a.tar"]


@pytest.mark.parametrize("kind", KINDS)
def test_a_process_notices_that_an_archive_was_replaced(tmp_path, kind):
    """The workers of a notebook's session live longer than one audit."""
    for content in (b"monday", b"tuesday"):
        upload = pack(tmp_path / f"upload{kind}", write_files(tmp_path / "t-0", {LOG: content}))
        (member,) = list_members(str(upload.replace(tmp_path / f"copy{kind}")))
        assert read_bounded(member.path) == content


def test_members_and_unpacked_bytes_are_limited(tmp_path, monkeypatch):
    with tarfile.open(tmp_path / "many.tar", "w") as archive:
        for number in range(20):
            archive.addfile(tarfile.TarInfo(f"t-{number}/{0:020d}.log"))
    monkeypatch.setattr(archives, "MAX_MEMBERS", 10)
    (unread,) = plan_inputs(tmp_path / "many.tar").unread
    assert unread.reason == "too_large"
    bomb = tmp_path / "bomb.tar.gz"
    with tarfile.open(bomb, "w:gz") as archive:
        info = tarfile.TarInfo(f"t-0/{LOG}")
        info.size = 50 << 20
        archive.addfile(info, io.BytesIO(bytes(info.size)))
    monkeypatch.setattr(archives, "RATIO_FROM_BYTES", 1 << 20)
    with pytest.raises(WireError, match=f"{info.size:,}") as raised:
        list(list_members(str(bomb)))
    assert raised.value.reason == "too_large"


def test_the_size_of_a_header_is_limited(tmp_path):
    info = tarfile.TarInfo("long")
    info.type, info.size = tarfile.GNUTYPE_LONGNAME, 1 << 40
    path = tmp_path / "a.tar"
    path.write_bytes(info.tobuf(tarfile.GNU_FORMAT) + bytes(1024))
    with pytest.raises(WireError, match="1 MiB"):
        list(list_members(str(path)))


def test_archives_of_two_nights_are_two_copies(tmp_path):
    logs = recording("06") / "logs"
    for night in ("monday", "tuesday"):
        pack(tmp_path / f"{night}.tar.gz", logs)
    plan = plan_inputs(tmp_path)
    assert {replica.copy for replica in plan.replicas} == {0, 1}
    names = {replica.copy: replica.name.partition("/")[0] for replica in plan.replicas}
    assert names == {0: "monday.tar.gz", 1: "tuesday.tar.gz"}


def test_a_damaged_local_header_is_reported(tmp_path):
    packed = tmp_path / "logs.zip"
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr(f"orders-0/{LOG}", b"x" * 100)
    data = bytearray(packed.read_bytes())
    data[:4] = b"\0\0\0\0"
    packed.write_bytes(data)
    (row,) = read_input(packed)["unreadable"]
    assert (row["reason"], row["explanation"]) == ("io", files._DAMAGED)


def test_ingest_reads_a_compressed_archive_in_its_order(tmp_path, monkeypatch):
    """Each step back would unpack the archive again from its beginning."""
    archive = pack(tmp_path / "a.tar.gz", recording("06") / "logs")
    (tasks,) = balance_tasks(list_tasks(build_plan([str(archive)])), 4)
    paths = []
    monkeypatch.setattr(worker, "read_entries", lambda task, equal: paths.append(task.path) or ())
    shares = pa.record_batch({"packed": [pickle_share(([], tasks))]})
    assert not list(worker.decode_shares(iter([shares]), None, {}))
    assert paths == sorted(task.path for task in tasks)
