"""Recognises files that were changed on their way from the broker to the audit.

Git, FTP in text mode, shells and web servers leave files with the right name and the wrong bytes. Such files look like
a broken disk, and the advice for a broken disk costs a replica, so unreadable bytes get a second look here. A
conversion is reported only if undoing it gives a batch with a valid checksum, which does not happen by accident.

A cause says what the file is and what to do. It completes the sentence "The file is ...".
"""

import base64
import binascii
import re
from collections.abc import Callable, Collection, Iterator

from pipeline.wire.batch import Damage
from pipeline.wire.dump_text.reader import is_dump
from pipeline.wire.examine import FileWindow, ReadAt, Verified, examine, read_from
from pipeline.wire.header import HEADER, LENGTH, LENGTH_AT, LOG_OVERHEAD
from pipeline.wire.limits import DEFAULT_LIMITS

ALTERED = "altered"
HEAD_BYTES = 64 << 10
_BINARY = "Copy it again in binary mode"
_IN_GIT = "If it is stored in Git, add the line `*.log binary` to .gitattributes"
_GZIP = "compressed with gzip. Unpack it with gunzip"
_ENCRYPTED = "encrypted. Decrypt it first"
_BEGINNINGS = (
    (rb"version https://git-lfs\.github\.com/spec/", "a Git LFS pointer. Download the content with: git lfs pull"),
    (rb"(?:\.\./)*(?:\.git/annex|/annex)/objects/", "a git-annex pointer. Download the content with: git annex get"),
    (rb"\x00GITCRYPT\x00", "encrypted by git-crypt. Decrypt it with: git-crypt unlock"),
    (rb"Salted__|-----BEGIN PGP |\$ANSIBLE_VAULT;|age-encryption\.org/", _ENCRYPTED),
    (rb"\x1f\x8b", _GZIP),
    (rb"\x28\xb5\x2f\xfd", "compressed with zstd. Unpack it with unzstd"),
    (rb"\xfd7zXZ\x00", "compressed with xz. Unpack it with unxz"),
    (rb"BZh[1-9]1AY", "compressed with bzip2. Unpack it with bunzip2"),
    (rb"\x04\x22\x4d\x18", "compressed with lz4. Unpack it with unlz4"),
    (rb"PK\x03\x04|7z\xbc\xaf\x27\x1c|Rar!", "an archive. Unpack it first"),
    (rb"bplist00", "probably a placeholder of a cloud folder. Download the real file first"),
    (rb"\xff\xfe|\xfe\xff", f"UTF-16 text, which is how PowerShell saves redirected output. {_BINARY}"),
    (rb"(?i)\s*(?:<!doctype html|<html|<head|<\?xml|<error)", "an HTML or XML page. Download the file again"),
)  # fmt: skip
_CONVERTED = (
    (b"\r\n", b"\n", f"a copy made in text mode (each LF became CR LF). {_BINARY}. {_IN_GIT}"),
    (b"\r", b"\n", f"a copy made in text mode (each LF became CR). {_BINARY}"),
)  # fmt: skip
_SHORTENED = f"a copy made in text mode (each CR LF became LF). {_BINARY}. {_IN_GIT}"
_REENCODED = f"a copy that was converted from Latin-1 to UTF-8. {_BINARY}"
_REPLACED = f"a copy that was saved as UTF-8 text, which destroyed its binary content. {_BINARY}"
_STRIPPED = f"a copy that kept only 7 bits of each byte. {_BINARY}"
_BASE64 = "base64 text. Decode it with: base64 -d"
_HEX = "hexadecimal text. Decode it with: xxd -r -p"
_DUMP = "the output of kafka-dump-log.sh, but it is named like a segment. Give it a name that ends in .txt"
OTHER_TEXT = "text and not a Kafka log. Copy the broker's own file"
ONLY_ZEROS = "filled with zeros. That can happen when a sparse file is copied. Copy it again"
_RENAMED = re.compile(r"(?i)(?:.*[^0-9])?(?P<offset>[0-9]{20})[^0-9.]*\.?(?P<added>log.*|.*\.log)")
_SUFFIXES = (
    (".gz", _GZIP),
    ((".zst", ".xz", ".bz2", ".lz4", ".7z", ".rar"), "compressed. Unpack it first"),
    (".icloud", "an iCloud placeholder. Download the real file first"),
    (".dvc", "a DVC pointer. Download the content with: dvc pull"),
    ((".gpg", ".enc", ".age", ".asc"), _ENCRYPTED),
    (".headers.tmp", "left by a fetch or collect that has not finished. Run that command again"),
    ((".part", ".partial", ".filepart", ".crdownload", ".download"), "an unfinished copy. Copy it again"),
)  # fmt: skip
_TRIED_BYTES = 16 << 20
"""The most bytes that are checksummed in the search for a lost CR."""
_BASE64_DIGITS = re.compile(rb"[0-9A-Za-z+/=\r\n]+")
_HEX_DIGITS = re.compile(rb"[0-9A-Fa-f\s]+")
_CONTROL = re.compile(rb"[\x00-\x08\x0e-\x1a\x1c-\x1f]")


def find_cause_in_name(name: str, others: Collection[str]) -> str | None:
    """Returns why a file is named almost like a segment, unless the segment is among the `others` in its folder."""
    match = _RENAMED.fullmatch(name)
    if match is None or f"{match['offset']}.log" in others:
        return None
    added = match["added"].lower()
    for suffix, cause in _SUFFIXES:
        if added.endswith(suffix):
            return cause
    return f"named almost like a segment, so it was not read. If it is one, rename it to {match['offset']}.log"


def is_altered(reason: str) -> bool:
    return reason in (ALTERED, f"sidecar_{ALTERED}")


def find_cause(read_at: ReadAt, size: int, damage: Damage, *, is_active: bool = True) -> str | None:
    """Returns the alteration that explains the damage of a log file, or None for real damage.

    An active segment may consist of zeros, because a broker can preallocate it (`log.preallocate`).
    """
    if damage.reason == "zero_tail":
        return None if damage.position or is_active else ONLY_ZEROS
    content = read_at(damage.position, min(DEFAULT_LIMITS.chunk_bytes, size - damage.position))
    if _is_batch(content):
        # Its bytes are intact, so the damage is its offset or its place in the log.
        return None
    if damage.position == 0:
        head = content[:HEAD_BYTES]
        cause = _find_cause_in_head(head)
        if cause is not None:
            return cause
        if head.isascii() and _begins_with_header(head):
            return _STRIPPED
    return _find_conversion(content)


def find_cause_in_sidecar(data: bytes) -> str | None:
    """Returns the alteration that explains an unreadable index or snapshot."""
    head = data[:HEAD_BYTES]
    if b"\n" in data and not re.search(rb"(?<!\r)\n", data):
        return _CONVERTED[0][2]
    return _find_cause_in_head(head)


def find_cause_in_text(data: bytes) -> str | None:
    """Returns the alteration that explains an unreadable text file of the broker, such as a checkpoint."""
    if b"\r" in data and b"\n" not in data:
        return _CONVERTED[1][2]
    return _recognise_beginning(data)


def _recognise_beginning(data: bytes) -> str | None:
    return next((cause for pattern, cause in _BEGINNINGS if re.match(pattern, data)), None)


def _find_cause_in_head(head: bytes) -> str | None:
    if cause := _recognise_beginning(head):
        return cause
    if _CONTROL.search(head) is None:
        return _classify_text(head) if head.strip() else None
    return _REPLACED if "\ufffd".encode() in head and _is_utf8(head) else None


def _classify_text(head: bytes) -> str:
    if is_dump(head):
        return _DUMP
    for pattern, decode, cause in (
        (_HEX_DIGITS, binascii.unhexlify, _HEX),
        (_BASE64_DIGITS, base64.b64decode, _BASE64),
    ):
        if pattern.fullmatch(head) and _begins_with_header(_decode_first_bytes(head, decode)):
            return cause
    return OTHER_TEXT


def _decode_first_bytes(text: bytes, decode: Callable[[bytes], bytes]) -> bytes:
    """Decodes the beginning of a text. The result is empty if the text is not in that encoding."""
    digits = b"".join(text.split())[: 4 * HEADER.size]
    try:
        return decode(digits[: len(digits) // 4 * 4])
    except binascii.Error, ValueError:
        return b""


def _begins_with_header(data: bytes) -> bool:
    if len(data) < HEADER.size:
        return False
    base_offset, length, _, magic, *_ = HEADER.unpack_from(data)
    return base_offset >= 0 and length > 0 and magic in (0, 1, 2)


def _is_utf8(head: bytes) -> bool:
    """Whether bytes are valid UTF-8, apart from a cut last character."""
    try:
        head.decode("utf-8")
    except UnicodeDecodeError as error:
        return error.start > len(head) - 4 and error.reason == "unexpected end of data"
    return True


def _find_conversion(data: bytes) -> str | None:
    """Returns the conversion whose reversal gives a valid batch at the beginning of the data."""
    for written, original, cause in _CONVERTED:
        if written in data and _is_batch(data.replace(written, original)):
            return cause
    if any(map(_is_batch, _restore_cr(data))):
        return _SHORTENED
    text = data.decode("utf-8", "ignore")
    if not data.isascii() and _is_utf8(data) and _is_batch(text.encode("latin-1", "replace")):
        return _REENCODED
    return None


def _restore_cr(data: bytes) -> Iterator[bytes]:
    """Yields the first batch once for each of its line feeds, with a CR put back before that one."""
    if len(data) < HEADER.size:
        return
    size = LOG_OVERHEAD + int(LENGTH.unpack_from(data, LENGTH_AT)[0]) - 1
    if size < HEADER.size or size > len(data):
        return
    if size < len(data) and not _begins_with_header(data[size : size + HEADER.size]):
        return
    at = -1
    for _ in range(_TRIED_BYTES // size):
        at = data.find(b"\n", at + 1, size)
        if at < 0:
            return
        yield data[:at] + b"\r" + data[at:size]


def _is_batch(data: bytes) -> bool:
    window = FileWindow(read_from(data), len(data), DEFAULT_LIMITS)
    return isinstance(examine(window, 0, DEFAULT_LIMITS), Verified)
