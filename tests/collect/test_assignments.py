"""Copies of format 2 keep assignments. Those of format 1 have emptied them, so they are read again."""

import base64
import os
import tarfile
import uuid
from pathlib import Path

import pytest

from pipeline import collect
from schemas.codes import OFFSETS_TOPIC
from tests.collect.collecting import LOG, run
from tests.fetch.served import Log, Served
from tests.log_layout import topic_id
from tests.owned_commits import (
    OWNERS_OF_THREE_PROTOCOLS,
    THREE_PROTOCOLS,
    read_owners,
    write_history,
)

STORED = Path(__file__).with_name("groups-version-1.tar.gz")
"""`THREE_PROTOCOLS`, as the last release that wrote format 1 has collected and fetched it."""
SEGMENT = f"{OFFSETS_TOPIC}-0/{LOG}"


@pytest.fixture
def stored(tmp_path):
    with tarfile.open(STORED) as archive:
        archive.extractall(tmp_path / "stored", filter="data")
    return tmp_path / "stored"


@pytest.mark.parametrize("method", ["collected", "fetched"])
def test_emptied_assignments_are_unknown(method, stored):
    assert read_owners(stored / method) == [
        ("unknown", None, None, protocol, 1) for protocol in ("classic", "consumer", "streams")
    ]


def test_a_collection_of_format_1_is_read_again(stored, tmp_path, monkeypatch):
    logs = write_history(tmp_path / "logs", THREE_PROTOCOLS)
    copy = run(logs, tmp_path / "copy")
    assert read_owners(copy) == OWNERS_OF_THREE_PROTOCOLS

    # The stored blocks become those of this segment, which has not changed since.
    emptied = (stored / f"collected/broker-1/{SEGMENT}.headers").read_bytes()
    (block,) = collect.read_blocks(lambda at, size: emptied[at : at + size], len(emptied))
    status, headers = (logs / SEGMENT).stat(), copy / f"broker-1/{SEGMENT}.headers"
    with monkeypatch.context() as patch:
        patch.setattr(collect, "VERSION", 1)
        headers.write_bytes(block._replace(inode=status.st_ino).encode())
    os.utime(headers, ns=(status.st_mtime_ns, status.st_mtime_ns))
    assert read_owners(copy)[0].ownership == "unknown"
    assert read_owners(run(logs, copy)) == OWNERS_OF_THREE_PROTOCOLS


def test_a_fetch_of_format_1_reads_only_the_offsets_again(stored, tmp_path):
    logs = write_history(tmp_path / "logs", THREE_PROTOCOLS)
    served = serve(logs)
    assert served.fetch_into(stored / "fetched").fetched_bytes == (logs / SEGMENT).stat().st_size
    assert read_owners(stored / "fetched") == OWNERS_OF_THREE_PROTOCOLS
    assert served.fetch_into(stored / "fetched").fetched_bytes == 0


def serve(logs):
    served = Served()
    for topic in (OFFSETS_TOPIC, "in"):
        log = Log(topic_id=uuid.UUID(bytes=base64.urlsafe_b64decode(topic_id(topic) + "==")))
        served[topic, 0] = log.append((logs / f"{topic}-0/{LOG}").read_bytes())
    return served
