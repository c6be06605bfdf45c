"""What a pasted table or dump shows by itself, without an audit."""

from __future__ import annotations

from pipeline.answers.mentions import Mentions
from pipeline.answers.tool_tables import describe_rows
from pipeline.model.installation import get_launcher
from pipeline.report.words import COMMAND, Line, join_some
from pipeline.wire.dump_text.shortened import DUMP_COMMAND, describe_transactions


def describe_pasted(mentions: Mentions) -> list[Line]:
    """Returns nothing for a text without a table or a dump. The last line is the next command."""
    lines = describe_rows(mentions.rows)
    if not all(line.startswith("Dumping ") for line in mentions.dump_lines):
        transactions = join_some(describe_transactions(mentions.dump_lines), "; ")
        shown = f"Transactions in these lines: {transactions}. " if transactions else ""
        lines += [
            Line("Dump", f"{shown}A verdict needs the whole output of the tool, with all columns."),
            Line(COMMAND, f"{DUMP_COMMAND} > dump.txt"),
            Line(COMMAND, f"{get_launcher()} --input dump.txt"),
        ]
    return lines
