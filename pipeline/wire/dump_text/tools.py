"""Recognises the output of other tools, and the transactions that it shows as open.

This output is never judged, because it is another program's conclusion. A person who pastes it instead of a dump
learns what it is, and which open transactions it names.

Source: `TransactionsCommand` (3.0 and later), `ConsumerGroupCommand`, `TopicCommand`, `LogDirsCommand`, klog.
"""

import re
from collections.abc import Iterable
from typing import NamedTuple

from pipeline.wire.dump_text.lines import DUMPING, KLOG, detect_tool, read_line, strip_decoration

CONSUMER_GROUPS = "kafka-consumer-groups.sh"
_KLOG_OPEN = re.compile(r"open_txn: .*?\bproducerId=(\d+).*?\bbaseOffset=(\d+)")
_START_OFFSETS = ("CurrentTransactionStartOffset", "StartOffset")
_PENDING = ("Ongoing", "PrepareCommit", "PrepareAbort")
_WITHOUT_TXNS = (
    (
        CONSUMER_GROUPS,
        r"(?:GROUP\s+)?TOPIC\s+PARTITION\s|GROUP\s+(?:CONSUMER-ID|COORDINATOR)\s",
    ),
    ("kafka-topics.sh", r"Topic: ?\S+\s+(?:TopicId: ?\S+\s+)?PartitionCount: ?\d"),
    ("kafka-log-dirs.sh", r"Querying brokers for log directories information"),
)
"""Tools that print nothing about transactions, and how a line of their output begins."""
_LOGGED = re.compile(r"\[?\d{4}-\d\d-\d\d[ T][\d:.,]+\S* +\[?(?:DEBUG|INFO|WARN|ERROR|FATAL)\b")

_LOGGED_PARTITION = re.compile(
    r"\bpartition (?![\w.-]+-(?:changelog|repartition)-\d)([\w.-]+-\d+)\b", re.ASCII
)
"""A partition in a broker's message. Kafka Streams topics are left out, because an application name may be private."""
FOLDERS_NAMED = 3
EMPTY_DUMP = "a dump that contains no batches"
TEXT_LOG = "a file of log messages, not the log of a partition"


class ToolOutput(NamedTuple):
    """The content of other tools' output.

    Attributes:
        tools: Their names, in the order in which they appear.
        open_txns: The producer, the first offset or the state, and the line of each open transaction. Topics and ids
            are left out, because they may have to stay private.
        idle: The number of producers that `describe-producers` lists without an open transaction.
    """

    tools: list[str]
    open_txns: list[str]
    idle: int


class NonDump(NamedTuple):
    """What a text is instead of a dump, and the tool that printed it, if that is known."""

    description: str
    tool: str | None = None
    has_heading: bool = False
    """It has a line `Dumping`, so it may show an empty log."""


def describe_non_dump(lines: Iterable[str]) -> NonDump | None:
    """Says what a text is, if its first lines show something that people mistake for a dump."""
    is_logged = False
    folders: dict[str, None] = {}
    for raw in lines:
        line = strip_decoration(raw)
        for tool, beginning in _WITHOUT_TXNS:
            if re.match(beginning, line):
                return NonDump(f"the output of {tool}, which the audit cannot check", tool)
        if read_line(raw).kind == DUMPING:
            return NonDump(EMPTY_DUMP, has_heading=True)
        if line.startswith("Non-consecutive offsets in "):
            return NonDump(
                "the notes of kafka-dump-log.sh about gaps, which the dump itself shows too"
            )
        is_logged = is_logged or _LOGGED.match(raw) is not None
        folders |= dict.fromkeys(_LOGGED_PARTITION.findall(line))
    if not is_logged:
        return None
    names = ", ".join(list(folders)[:FOLDERS_NAMED])
    hint = f". It mentions {names}, so copy those partition directories" if folders else ""
    return NonDump(TEXT_LOG + hint)


def parse_tool_output(lines: Iterable[str]) -> ToolOutput:
    tools: list[str] = []
    open_txns = []
    idle = 0
    columns: list[str] = []
    prefix_words = 0
    for number, raw in enumerate(lines, 1):
        line = strip_decoration(raw)
        tool = detect_tool(line)
        if tool is not None:
            if tool not in tools:
                tools.append(tool)
            columns = [] if tool == KLOG else line.split()
            # Where a person numbered the lines, the rows have numbers too.
            prefix_words = len(raw.split()) - len(columns)
            match = _KLOG_OPEN.match(line)
            description = f"producer {match[1]} from offset {match[2]}" if match else None
        elif columns:
            row = dict(zip(columns, raw.split()[prefix_words:], strict=False))
            if not row.get("ProducerId", "").isdecimal():
                columns = []  # The table ends here.
                continue
            description = _describe_open_txn(row)
            idle += description is None and _START_OFFSETS[0] in row
        else:
            continue
        if description is not None:
            open_txns.append(f"{description} (line {number})")
    return ToolOutput(tools, open_txns, idle)


def _describe_open_txn(row: dict[str, str]) -> str | None:
    producer = f"producer {row['ProducerId']}"
    for name in _START_OFFSETS:
        if row.get(name, "").isdecimal():
            return f"{producer} from offset {row[name]}"
    state = row.get("TransactionState")
    return f"{producer} in state {state}" if state in _PENDING else None
