"""Decompresses the records of a batch within a limit.

Source: `CompressionType`; snappy comes in the framing of snappy-java (xerial) or raw.
"""

import struct

import pyarrow as pa

from pipeline.wire.batch import CODEC_GZIP, CODEC_LZ4, CODEC_NONE, CODEC_SNAPPY, CODEC_ZSTD
from pipeline.wire.cursor import read_uvarint
from pipeline.wire.errors import WireError
from pipeline.wire.limits import DEFAULT_LIMITS, DecodeLimits, describe_excess

_STREAM_CODECS = {CODEC_GZIP: "gzip", CODEC_LZ4: "lz4", CODEC_ZSTD: "zstd"}
_XERIAL_MAGIC = b"\x82SNAPPY\x00"
_XERIAL_HEADER = struct.Struct(">8sii")  # magic, version, lowest compatible version
_BLOCK_SIZE = struct.Struct(">i")
_PIECE_BYTES = 1 << 16
# A snappy element of 3 bytes (copy with 2-byte offset) yields at most 64 bytes.
_SNAPPY_MAX_RATIO = 64


def decompress(codec: int, data: bytes, limits: DecodeLimits = DEFAULT_LIMITS) -> bytes:
    """Decompresses the bytes after a batch header. The limit bounds both the result and the memory used.

    Raises:
        WireError: `codec` for broken data, `bad_version` for an unknown codec, or `too_large`.
    """
    if codec == CODEC_NONE:
        return data
    limit = limits.max_decompressed_bytes
    if codec == CODEC_SNAPPY:
        return _decompress_snappy(data, limit)
    name = _STREAM_CODECS.get(codec)
    if name is None:
        raise WireError(f"a batch uses the unknown compression type {codec}", "bad_version")
    pieces: list[pa.Buffer] = []
    size = 0
    try:
        with pa.CompressedInputStream(pa.BufferReader(data), name) as stream:
            # `read` would leak its 64 KiB whenever the stream is broken; `read_buffer` does not.
            while (piece := stream.read_buffer(_PIECE_BYTES)).size:
                size += piece.size
                if size > limit:
                    raise _make_excess_error(limit)
                pieces.append(piece)
    except (pa.ArrowException, OSError) as error:
        raise WireError(
            f"the {name} data cannot be decompressed ({type(error).__name__})", "codec"
        ) from None
    except MemoryError:
        raise _make_excess_error(limit) from None
    return b"".join(pieces)


def _make_excess_error(limit: int) -> WireError:
    message = describe_excess("a batch has too many bytes after decompression", limit)
    return WireError(message, "too_large")


def _decompress_snappy(data: bytes, limit: int) -> bytes:
    if not data.startswith(_XERIAL_MAGIC):
        return _decompress_snappy_block(data, limit, limit)
    if len(data) < _XERIAL_HEADER.size:
        raise WireError("the snappy data ends inside its header", "codec")
    at = _XERIAL_HEADER.size
    pieces: list[bytes] = []
    room = limit
    while at < len(data):
        if at + _BLOCK_SIZE.size > len(data):
            raise WireError("the snappy data ends inside a block size", "codec")
        size = _BLOCK_SIZE.unpack_from(data, at)[0]
        at += _BLOCK_SIZE.size
        if not 0 < size <= len(data) - at:
            raise WireError("the snappy data has an impossible block size", "codec")
        pieces.append(_decompress_snappy_block(data[at : at + size], room, limit))
        room -= len(pieces[-1])
        at += size
    return b"".join(pieces)


def _decompress_snappy_block(block: bytes, room: int, limit: int) -> bytes:
    """Decompresses one raw block after checking the length that it announces."""
    try:
        announced, start = read_uvarint(block, 0)
    except WireError:
        raise WireError("a snappy block has no valid length", "codec") from None
    if announced > room:
        raise _make_excess_error(limit)
    if announced > (len(block) - start) * _SNAPPY_MAX_RATIO:
        raise WireError("a snappy block declares more bytes than it can contain", "codec")
    try:
        return bytes(
            pa.decompress(block, decompressed_size=announced, codec="snappy", asbytes=True)
        )
    except (pa.ArrowException, OSError) as error:
        raise WireError(
            f"the snappy data cannot be decompressed ({type(error).__name__})", "codec"
        ) from None
