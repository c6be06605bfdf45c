"""Tells the failures of a Spark cluster from those of a query or its data.

Spark gives most of them neither a class nor an error condition. So this module reads Spark's messages. It looks
only at the beginning of each, because the rest may quote a user's row.
"""

import re

_OF_TASK = r"Task \d+ in stage \S+ failed \d+ times, most recent failure: Lost task .*?\): "
_EXHAUSTED = "(No space left on device|Too many open files)"
_LOST_CHECKPOINT = re.compile(
    r"(?m)(?:^|SparkException[:)] )(?:\[CHECKPOINT_RDD_BLOCK_ID_NOT_FOUND\] )?Checkpoint block rdd_\d+_\d+ not found"
)
_CANNOT_ROLL_BACK = re.compile(
    "A shuffle map stage with indeterminate output|Task with indeterminate results"
    "|cannot rollback (a running result stage|completed result stages)|[Rr]ollback failed due to: "
)
_OF_CLUSTER = re.compile(
    "|".join(
        (
            rf"(?>{_OF_TASK})(ExecutorLostFailure|TaskResultLost|java\.lang\.OutOfMemoryError)",
            rf"(?>{_OF_TASK})\S+ (Python worker exited unexpectedly|No space left on device)",
            rf"(?>{_OF_TASK})\S+ Python (worker failed to connect back|(daemon )?failed to launch worker)",
            rf"(?>{_OF_TASK})java\.io\.FileNotFoundException: [^\n]*\({_EXHAUSTED}\)",
            rf"(?>{_OF_TASK})java\.nio\.file\.FileSystemException: [^\n]*: {_EXHAUSTED}",
            rf"(?>{_OF_TASK})org\.apache\.spark\.memory\.SparkOutOfMemoryError",
            r"(ShuffleMap|Result)Stage \d+ .* the maximum allowable",
            r"\s*Aborting TaskSet",
            "Master removed our application",
        )
    )
)
_STOPPED = re.compile(
    r"(?m)(?:^|Exception[:)] )(?:\[SPARK_JOB_CANCELLED\]|Job \d+ cancelled|Cannot call methods on a stopped Spark)"
)
_NODE_ERROR = re.compile(r"(?m)^[\w.]*pipeline\.model\.errors\.NodeError: (.+)")
_FAILED_HOST = re.compile(
    r"most recent failure: Lost task [^\n]*?\(([^\s()]+) executor (?!driver)\w+\)"
)


class RowsChanged(Exception):
    """Spark has computed lost rows again, and they differ from the first ones."""


def needs_new_rows(error: Exception) -> bool:
    """Whether rows were lost that Spark cannot restore. The work can succeed if it starts again from its sources."""
    if isinstance(error, RowsChanged):
        return True
    text = str(error)
    return bool(_LOST_CHECKPOINT.search(text) or _CANNOT_ROLL_BACK.match(_find_reason(text)))


def is_cluster_failure(error: Exception) -> bool:
    """Whether an error of Spark says nothing about the table or the SQL of the query."""
    text = str(error)
    return needs_new_rows(error) or bool(
        _OF_CLUSTER.match(_find_reason(text)) or _STOPPED.search(text) or find_node_error(error)
    )


def find_node_error(error: Exception) -> str | None:
    """Returns the message of the `NodeError` that has failed a job."""
    match = _NODE_ERROR.search(str(error))
    return match[1] if match else None


def find_failed_host(error: Exception) -> str | None:
    """Returns the host whose task has failed a job, unless that is the driver.

    Spark 4.2 omits the host for errors of Python.
    """
    match = _FAILED_HOST.search(quote_error(error))
    return match[1] if match else None


def quote_error(error: Exception) -> str:
    """Adds the error of the JVM, which PySpark hides if a task has failed in Python. Only that one names the host."""
    return f"{error}\n{error.__context__ or ''}"


def _find_reason(text: str) -> str:
    return text.partition("Job aborted due to stage failure: ")[2]
