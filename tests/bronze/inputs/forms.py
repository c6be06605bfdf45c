"""Gives a recording each form of input, and shortens its dump as people do."""

import gzip
import re
import shutil
from pathlib import Path
from random import Random

from tests.collect import collecting
from tests.support.recordings import recording

FILTERS = ("head", "tail", "grep", "grep -v")
_TERMS = re.compile(
    r"(?:producerId|producerEpoch|baseOffset|isControl|endTxnMarker): \w+ |state=\w+|transactionalId=\S+"
)


def make_input(name: str, form: str, folder: Path) -> Path:
    logs = recording(name) / "logs"
    if form == "collected":
        for broker in logs.iterdir():
            collecting.run(broker, folder / broker.name)
    elif form == "bare":
        for file in logs.glob("*/*/*.log"):
            if not file.parent.name.startswith("__cluster_metadata"):
                target = folder / file.relative_to(logs)
                target.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(file, target)
    elif form == "dump":
        # Leaves out the output of other tools, and second dumps without the decoders.
        shutil.copytree(
            recording(name) / "dump", folder, ignore=shutil.ignore_patterns("cli*", "*.shallow.*")
        )
    else:
        return logs
    return folder


def read_dumps(name: str) -> list[list[str]]:
    """Returns the lines that kafka-dump-log has printed for each segment of a recording with one broker."""
    files = sorted((recording(name) / "dump").glob("*/*/*.log.txt*"))
    texts = (
        gzip.decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_bytes()
        for file in files
    )
    return [text.decode("latin-1").removesuffix("\n").split("\n") for text in texts]


def write_dumps(dumps: list[list[str]], folder: Path) -> Path:
    for number, lines in enumerate(dumps):
        (folder / f"dump{number}.txt").write_text("\n".join([*lines, ""]), encoding="latin-1")
    return folder


def shorten(dumps: list[list[str]], command: str, random: Random) -> list[list[str]]:
    """Applies one of `FILTERS`, either to all dumps as one text, or to some of them."""
    if random.random() < 0.3:
        joined = [line for lines in random.sample(dumps, len(dumps)) for line in lines]
        return [_filter(joined, command, random)]
    return [_filter(lines, command, random) if random.random() < 0.5 else lines for lines in dumps]


def _filter(lines: list[str], command: str, random: Random) -> list[str]:
    if command in ("head", "tail"):
        count = random.randint(1, len(lines))
        return lines[:count] if command == "head" else lines[-count:]
    term = random.choice(sorted({"Dumping", "baseOffset", *_TERMS.findall("\n".join(lines))}))
    if command == "grep -v":
        return [line for line in lines if term not in line]
    terms = random.choice([(term,), (term, "Dumping"), (term, "Dumping", "baseOffset")])
    return [line for line in lines if any(term in line for term in terms)]
