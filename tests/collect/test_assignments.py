"""Copies of format 2 keep assignments. Those of format 1 have emptied them, and can be continued."""

import base64
import itertools
import os
import shutil
import uuid
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline import collect
from pipeline.storage import store
from schemas.codes import OFFSETS_TOPIC
from tests.collect.collecting import LOG, read_batches, run
from tests.fetch.served import Log, Served
from tests.support import builders, group_records
from tests.support.log_layout import topic_id
from tests.support.owned_commits import (
    OWNERS_OF_THREE_PROTOCOLS,
    THREE_PROTOCOLS,
    commit,
    read_owners,
    write_history,
)

pytestmark = pytest.mark.slow

STORED = Path(__file__).with_name("groups-version-1.tar.gz")
"""`THREE_PROTOCOLS`, as the last release that wrote format 1 has collected and fetched it."""
SEGMENT = f"{OFFSETS_TOPIC}-0/{LOG}"
PROTOCOLS = ("classic", "consumer", "streams")
UNKNOWN_OWNERS = [("unknown", None, None, protocol, 1) for protocol in PROTOCOLS]
COMMITS = [commit(group_id, 0) for group_id in PROTOCOLS]


@pytest.fixture
def stored(tmp_path):
    unpack_archive(STORED, tmp_path / "stored")
    return tmp_path / "stored"


@pytest.mark.spark
@pytest.mark.parametrize("method", ["collected", "fetched"])
def test_emptied_assignments_are_unknown(method, stored):
    assert read_owners(stored / method) == UNKNOWN_OWNERS


def collect_in_format_1(logs, copy, stored, monkeypatch):
    """The stored blocks become those of the segment in `logs`, which has not changed since."""
    run(logs, copy)
    emptied = (stored / f"collected/broker-1/{SEGMENT}.headers").read_bytes()
    (block,) = collect.read_blocks(lambda at, size: emptied[at : at + size], len(emptied))
    status, headers = (logs / SEGMENT).stat(), copy / f"broker-1/{SEGMENT}.headers"
    with monkeypatch.context() as patch:
        patch.setattr(collect, "VERSION", 1)
        headers.write_bytes(block._replace(inode=status.st_ino).encode())
    os.utime(headers, ns=(status.st_mtime_ns, status.st_mtime_ns))
    return copy


@pytest.mark.spark
def test_a_collection_of_format_1_is_read_again(stored, tmp_path, monkeypatch):
    logs = write_history(tmp_path / "logs", THREE_PROTOCOLS)
    copy = collect_in_format_1(logs, tmp_path / "copy", stored, monkeypatch)
    assert read_owners(copy) == UNKNOWN_OWNERS
    assert read_owners(run(logs, copy)) == OWNERS_OF_THREE_PROTOCOLS


def test_a_collection_of_either_format_follows_the_cleaner(stored, tmp_path, monkeypatch):
    logs = write_history(tmp_path / "logs", THREE_PROTOCOLS)
    copies = (
        collect_in_format_1(logs, tmp_path / "1", stored, monkeypatch),
        run(logs, tmp_path / "2"),
    )
    cleaned = write_history(tmp_path / "cleaned", [None, None, *THREE_PROTOCOLS[2:]])
    (cleaned / SEGMENT).replace(logs / SEGMENT)
    for copy in copies:
        assert read_batches(run(logs, copy) / f"broker-1/{SEGMENT}.headers") == read_batches(
            logs / SEGMENT
        )


@pytest.mark.spark
@pytest.mark.parametrize("version", [1, 2])
def test_a_fetch_of_either_format_keeps_compacted_history(version, stored, tmp_path):
    served = serve(write_history(tmp_path / "logs", THREE_PROTOCOLS))
    copy = stored / "fetched" if version == 1 else tmp_path / "copy"
    served.fetch_into(copy)
    compact_and_append(served, THREE_PROTOCOLS)
    served.fetch_into(copy)
    earlier_owners = UNKNOWN_OWNERS if version == 1 else OWNERS_OF_THREE_PROTOCOLS
    assert read_owners(copy) == earlier_owners + OWNERS_OF_THREE_PROTOCOLS
    assert served.fetch_into(copy).fetched_bytes == 0


@pytest.mark.spark
def test_emptied_members_stay_unknown_beside_newer_records(stored, tmp_path):
    served = serve(write_history(tmp_path / "logs", THREE_PROTOCOLS))
    newcomers = [
        group_records.consumer_assignment("consumer", "d", {"in": [1]}),
        group_records.streams_assignment("streams", "e", {"0": [1]}),
    ]
    compact_and_append(served, [*COMMITS, *newcomers, *COMMITS, commit("consumer", 1)])
    served.fetch_into(stored / "fetched")
    assert read_owners(stored / "fetched") == [
        *UNKNOWN_OWNERS * 2,
        ("unknown", None, None, "classic", 1),
        ("unknown", None, None, "consumer", 2),
        ("unknown", None, None, "streams", 2),
        ("owned", "d", None, "consumer", 2),
    ]


class Killed(BaseException):
    """Stands for `kill -9` between two files."""


@pytest.mark.spark
def test_a_fetch_of_format_1_may_be_killed_before_any_file(stored, tmp_path, monkeypatch):
    served = serve(write_history(tmp_path / "logs", THREE_PROTOCOLS))
    compact_and_append(served, THREE_PROTOCOLS)
    write_bytes = store.write_bytes

    def is_killed(copy, file_count):
        numbers = itertools.count()

        def write_until_killed(*arguments):
            if next(numbers) >= file_count:
                raise Killed
            write_bytes(*arguments)

        with monkeypatch.context() as patch:
            patch.setattr(store, "write_bytes", write_until_killed)
            try:
                served.fetch_into(copy)
            except Killed:
                return True
        return False

    for file_count in itertools.count():
        copy = shutil.copytree(stored / "fetched", tmp_path / f"copy-{file_count}")
        if not is_killed(copy, file_count):
            break
        served.fetch_into(copy)
        assert read_owners(copy) == UNKNOWN_OWNERS + OWNERS_OF_THREE_PROTOCOLS
    assert file_count > 3


def compact_and_append(served, records):
    """The cleaner removes all batches but the last, with which a fetch recognises the log."""
    log = served[OFFSETS_TOPIC, 0]
    del log.batches[:-1]
    for record in records:
        log.append(builders.batch(log.end, [record]))


def serve(logs):
    served = Served()
    for topic in (OFFSETS_TOPIC, "in"):
        log = Log(topic_id=uuid.UUID(bytes=base64.urlsafe_b64decode(topic_id(topic) + "==")))
        served[topic, 0] = log.append((logs / f"{topic}-0/{LOG}").read_bytes())
    return served
