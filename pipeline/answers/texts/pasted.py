"""What a pasted table or dump shows by itself, without an audit."""

from collections.abc import Collection

from pipeline.answers.answer import Fact, SubjectAnswer
from pipeline.answers.paste.events import Paste
from pipeline.answers.texts.tool_tables import describe_rows
from pipeline.model.advice import Step
from pipeline.model.installation import get_launcher
from pipeline.report.words import join_some
from pipeline.wire.dump_text.shortened import DUMP_COMMAND, describe_transactions


def describe_pasted(paste: Paste, audited: Collection[str] = ()) -> SubjectAnswer:
    """The answer is empty for a text without a table or a dump.

    Args:
        audited: The partitions that a run has answered. Their lag gets no possible causes here.
    """
    answer = SubjectAnswer().add(describe_rows(paste.rows, audited))
    if not all(line.startswith("Dumping ") for line in paste.dump_lines):
        transactions = join_some(describe_transactions(paste.dump_lines), "; ")
        shown = (
            f"These lines show the following transactions: {transactions}. " if transactions else ""
        )
        answer.add(
            [
                Fact(
                    "Dump",
                    f"{shown}A verdict needs the whole output of the tool, with all columns.",
                ),
                Step("Dump the whole segment:", f"{DUMP_COMMAND} > dump.txt", kind="dump"),
                Step("Audit the dump:", f"{get_launcher()} --input dump.txt", kind="audit"),
            ]
        )
    return answer
