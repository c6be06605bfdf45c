"""Only keyed hashes of contents leave the decoder."""

import pytest

from pipeline.wire.content import DIGEST_BYTES, hash_contents
from pipeline.wire.errors import WireError
from tests.support import builders
from tests.support.builders import Rec

KEY, OTHER = b"one run", b"another run"


def batch(*records: Rec, **fields: int) -> bytes:
    return builders.batch(100, list(records), timestamp_ms=5_000, **fields)


def hash_batch(data: bytes, key: bytes = KEY) -> list[bytes]:
    return [content.digest for content in hash_contents(data, key)]


@pytest.mark.parametrize("codec", range(5))
def test_the_same_content_has_the_same_hash(codec: int) -> None:
    first = batch(Rec(b"k", b"v"), Rec(b"k", b"w"), codec=codec)
    second = batch(Rec(b"k", b"v"), producer_id=4, producer_epoch=1, base_sequence=9)
    assert hash_batch(first)[0] == hash_batch(second)[0] != hash_batch(first)[1]
    assert {len(digest) for digest in hash_batch(first)} == {DIGEST_BYTES}


def test_the_border_between_key_and_value_changes_the_hash() -> None:
    data = batch(Rec(b"a", b"bc"), Rec(b"ab", b"c"), Rec(b"", b"abc"), Rec(None, b"abc"))
    assert len(set(hash_batch(data))) == 4


def test_headers_change_the_hash() -> None:
    plain, tagged = Rec(b"k", b"v"), Rec(b"k", b"v", headers=(("h", b"1"),))
    assert len(set(hash_batch(batch(plain, tagged)))) == 2


def test_hashes_of_two_runs_differ() -> None:
    data = batch(Rec(b"k", b"v"))
    assert hash_batch(data) != hash_batch(data, OTHER)


def test_a_hash_does_not_contain_the_record() -> None:
    data = batch(Rec(b"secret-key", b"secret-value"))
    assert b"secret" not in b"".join(hash_batch(data))


def test_tombstones_have_no_content() -> None:
    assert [
        content.offset for content in hash_contents(batch(Rec(b"k", None), Rec(b"k", b"v")), KEY)
    ] == [101]


def test_only_the_clients_time_is_kept() -> None:
    assert next(hash_contents(batch(Rec(b"k", b"v")), KEY)).create_ms == 5_000
    data = batch(Rec(b"k", b"v"), log_append_time=True)
    assert next(hash_contents(data, KEY)).create_ms is None


def test_broken_records_are_refused() -> None:
    data = bytearray(batch(Rec(b"k", b"v")))
    data[61] = 0x7F  # the first record's length
    with pytest.raises(WireError):
        list(hash_contents(builders.with_crc(data), KEY))
