"""Every byte of a damaged file is in a whole batch, or is skipped with a reason."""

import shutil
from collections.abc import Callable

import pytest

from pipeline.gate.frames import tabulate_bytes
from pipeline.gate.profile import TablesProfile, sum_skipped_bytes
from tests.support import harness
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

Damage = Callable[[bytes], bytes]
SEGMENT = "orders-0/00000000000000000000.log"
DAMAGES: dict[str, Damage] = {
    "a bit flipped in a batch": lambda data: data[:5000] + bytes([data[5000] ^ 1]) + data[5001:],
    "a bit flipped in a length": lambda data: data[:9] + bytes([data[9] ^ 0x40]) + data[10:],
    "cut inside a batch": lambda data: data[:-37],
    "cut inside a header": lambda data: data + data[:20],
    "a page of zeroes": lambda data: data[:3000] + bytes(4096) + data[7096:],
    "zeroes at the end": lambda data: data + bytes(10_000),
    "noise in the middle": lambda data: data[:4000] + b"\xa7" * 777 + data[4000:],
    "noise alone": lambda data: b"\x13\x37" * 4000,
    "a batch twice": lambda data: data + data,
    "empty": lambda _: b"",
    "a single byte": lambda data: data[:1],
}


@shared_fixture
def damaged_audit(root, name):
    tree = shutil.copytree(recording("02") / "logs", root / "in")
    file = next(tree.glob(f"*/{SEGMENT}"))
    file.write_bytes(DAMAGES[name](file.read_bytes()))
    file_name, size_bytes = str(file.relative_to(tree)), file.stat().st_size
    return file_name, size_bytes, harness.read(tree)


@pytest.mark.parametrize("name", DAMAGES)
def test_every_byte_is_accounted_for(damaged_audit, name):
    file_name, size_bytes, audit = damaged_audit
    segments = [segment._asdict() for segment in audit.segments]

    def list_unaccounted(damage):
        rows = tabulate_bytes(
            TablesProfile({}, {}, segments, sum_skipped_bytes(row._asdict() for row in damage)),
            None,
        )
        return [row["what"] for row in rows if row["found"] != row["expected"]]

    sizes = {segment["file"]: segment["size_bytes"] for segment in segments}
    assert sizes[file_name] == size_bytes
    assert list_unaccounted(audit.unreadable) == []
    assert list_unaccounted([]) == ([] if name == "empty" else [file_name])
