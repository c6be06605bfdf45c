"""Logs and state directories of real Kafka Streams applications, and helpers that change copies of them.

`recordings.tar.xz` holds two folders. `81a` has the changelogs, internal topics and state of nine applications on
Kafka 4.1.0, with a `truth.json` that says what each did. `81b` has three state directories of Kafka 4.3.0.
"""

import hashlib
import json
import shutil
from pathlib import Path
from shutil import unpack_archive

from rocksdict import Options, Rdict

_ARCHIVE = Path(__file__).with_name("recordings.tar.xz")
CORRECT = Path(__file__).with_name("correct_applications.tar.xz")
"""See `test_correct_applications.py`. It also holds `zlib-store`, which Kafka Streams wrote with that compression."""
WHOLE_RECORDINGS = sorted(Path(__file__).parents[4].glob("shared/applications/*/state"))
"""The state folders of further recordings beside the repository, if there are any."""


def unpack(folder, path=_ARCHIVE):
    unpack_archive(path, folder)
    return folder


def read_truth(recording):
    return json.loads((recording / "truth.json").read_text())["applications"]


def hash_tree(folder):
    """Returns the name, the time and the content of everything below a folder."""
    return {
        path: (
            path.lstat().st_mtime_ns,
            path.is_file() and hashlib.sha256(path.read_bytes()).digest(),
        )
        for path in (folder, *folder.rglob("*"))
    }


def copy_instance(state, source, name):
    """Copies an instance under another name, and returns the folder of its application."""
    (application,) = shutil.copytree(state / source, state / name).iterdir()
    return application


def write_store(folder, entries, family="default"):
    """Makes a RocksDB database with one table file, which has the time of this machine."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    database = Rdict(str(folder), Options(raw_mode=True))
    target = database
    if family != "default":
        target = database.create_column_family(family, Options(raw_mode=True))
    for key, value in entries.items():
        target[key] = value
    target.flush()
    del target
    database.close()


def write_checkpoint(task, offsets):
    lines = [f"{topic} {partition} {offset}" for (topic, partition), offset in offsets.items()]
    task.mkdir(parents=True, exist_ok=True)
    (task / ".checkpoint").write_text("\n".join(["0", str(len(lines)), *lines, ""]))


def find_newest_table(store):
    return max(store.glob("*.sst"))


def damage_first_block(store):
    """Changes bytes that RocksDB reads only when it is asked for the entries."""
    with find_newest_table(store).open("r+b") as file:
        file.seek(20)
        file.write(b"\xff\xfe\xfd")
