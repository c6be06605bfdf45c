"""The page of the clients' errors: one row for each entry in the catalogue of `explain`."""

from itertools import groupby

from markdown.extensions.toc import slugify

from pipeline.answers.errors.client_errors import ERRORS, ClientError

_HEAD = """\
# Exceptions of clients

This page lists the errors that Kafka clients, Connect and Spark report about transactions, offsets and rebalances.

## Get the full answer

The command `explain` says what happened, what that means for your records, what can cause it, and what to do. It needs
neither a cluster nor an audit. Give it a name from this page, or a line from your application's log:

```
./spark-submit.sh explain ProducerFencedException
./spark-submit.sh explain "Connect: task has stopped"
```

It also takes [a symptom](../guides/my-data.md#a-symptom-or-an-exception). If the text fits no single symptom, the
command lists the closest ones. If none is close, or if the text is an unknown line of a log, it exits with 2.

To find out what happened in your case, audit [the running cluster](../guides/fetch.md) or
[a copy of its logs](../guides/copying.md). Then let [`show`](../guides/my-data.md) read your log:

```
./spark-submit.sh show --from APPLICATION_LOG
```

## Before you send records again

The column **Records written** says whether the records of the failed call are in the log:

* `yes`: They are in the log. If their transaction is still open, it can still abort.
* `no`: They are not in the log, or were aborted. `explain` names any exception. For example, after a
  `RecordTooLargeException`, an earlier attempt may have been written if the size limit was lowered in between.
* `unknown`: The client retries by itself, and reports only its last attempt. An earlier attempt may have been written.
* An empty cell: The error does not come from a write. It can still make an application skip or repeat records.

**Send records again only by the steps that `explain` prints for your error.** The records may already be in the log, or
your client or framework may repeat them. Sending them yourself then writes duplicates, even with
`enable.idempotence=true`.
"""


def render_page() -> str:
    """Returns the page, with a table for each kind of client."""
    lines = [_HEAD]
    for family, errors in groupby(ERRORS, key=lambda error: error.family):
        lines += [f"## {family.title}", ""]
        lines += ["| Error | [Records written](#before-you-send-records-again) |", "|---|---|"]
        lines += [*map(_render_row, errors), ""]
    return "\n".join(lines)


def _render_row(error: ClientError) -> str:
    name, *other_names = error.names
    others = ", ".join(f"`{other}`" for other in other_names)
    title = f"{name} ({others})" if others else name
    anchor = slugify(title, "-")
    written = error.written.value if error.is_about_write else ""
    return f'| <a id="{anchor}"></a>{title} | {written} |'
