"""Runs the collector in this process, and looks into its copies."""

import shutil

from pipeline import collect
from pipeline.bronze.inputs.stripped import scan_file
from pipeline.storage.files import open_input
from pipeline.wire.batch import Damage
from tests.support.recordings import recording

LOG = f"{0:020d}.log"


def run(source, target, *options, code=0):
    assert collect.main([str(source), "--output", str(target), *options]) == code
    return target


def copy_recording(name, folder):
    return shutil.copytree(recording(name) / "logs", folder / "logs")


def write_log_dir(folder, files):
    for name, data in {"meta.properties": b"node.id=1\n", **files}.items():
        (folder / "logs" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "logs" / name).write_bytes(data)
    return folder / "logs"


def collect_segment(folder, topic, data):
    """Returns the paths of a segment and of its copy."""
    source = write_log_dir(folder, {f"{topic}-0/{LOG}": data})
    copy = run(source, folder / "copy")
    return source / f"{topic}-0/{LOG}", copy / f"broker-1/{topic}-0/{LOG}.headers"


def scan(path):
    with open_input(str(path)) as file:
        return list(scan_file(file))


def read_batches(path):
    """Returns all fields of each batch, and the place of each damage."""
    rows = []
    for piece in scan(path):
        is_damage = isinstance(piece, Damage)
        rows += [piece[:2]] if is_damage else zip(*(column.tolist() for column in piece.arrays))
    return sorted(rows)


def unpack(data):
    blocks = collect.read_blocks(lambda at, size: data[at : at + size], len(data))
    return b"".join(collect.inflate(block.body) for block in blocks)


def read_everything(copy):
    """Returns all that a copy holds: names, bytes, and the bytes inside its blocks."""
    parts = []
    for path in copy.rglob("*"):
        data = path.read_bytes() if path.is_file() else b""
        parts += [path.name.encode(), data, unpack(data) if path.suffix == ".headers" else b""]
    return b"".join(parts)
