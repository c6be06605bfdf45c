"""What the reports say about the limits that applied to a run."""

from typing import NamedTuple

from pipeline.model.limits import Limit
from pipeline.model.summary import Summary
from pipeline.model.text import format_count

MAX_SUMMARISED = 3
_ASK_AGAIN = "To ask again, audit the running cluster with --read-all. For __consumer_offsets, use a new copy."


class _Text(NamedTuple):
    """The count and its `unit` take the place of the braces in `subject`."""

    subject: str
    unit: str
    reason: str
    units: str = ""


_TEXTS = {
    Limit.FOREIGN_LINES: _Text(
        "{} in the dump (maybe errors)",
        "unknown line",
        "The audit takes such a line for a note or a prompt. If the dump command has failed there, later batches are "
        "missing. The table bronze.unreadable has the line numbers.",
    ),
    Limit.UNTYPED_MARKERS: _Text(
        "the type of {} (dump with --deep-iteration)",
        "marker",
        "Neither the text nor its checksum shows whether such a marker is a COMMIT or an ABORT.",
    ),
    Limit.POSSIBLE_SKIPS: _Text(
        "possible skips of {}",
        "declared group",
        "A new member went on from an offset that is deleted by now, or jumped to the end of the log. The logs do "
        "not show whether it read those records. See the findings of the class possible_skip.",
    ),
    Limit.STALE_REPLICAS: _Text(
        "newer records of {}",
        "partition",
        "No copied replica is shown to have been in sync. Copy all brokers, with __cluster_metadata.",
    ),
    Limit.MARKERS_WITHOUT_COORDINATOR: _Text(
        "{} without a coordinator's log",
        "marker",
        "To compare markers with their decisions, copy all partitions of __transaction_state.",
    ),
    Limit.WITHOUT_IDEMPOTENCE: _Text(
        "duplicates in {} without idempotence",
        "batch",
        "Such a batch has no sequence number, so a retry looks like new records. To find duplicates there, add the "
        "rule unique to gate.records.",
        units="batches",
    ),
    Limit.UNORDERED_EPOCHS: _Text(
        "duplicates at {} (set deep: true)",
        "new epoch",
        "A producer without transactions has raised its epoch, and may have sent records again. Its timestamps do not "
        "rise, or are those of the broker, so the batch headers cannot show that. With deep: true, the audit compares "
        "the records.",
    ),
    Limit.OTHER_REPEATS: _Text(
        "duplicates that deep cannot find in {}",
        "partition",
        "It finds records that were sent again with the same timestamp, or by another producer session in the same "
        "order. To find all duplicates, add the rule unique to gate.records, or declare the application.",
    ),
    Limit.REMOVED_HISTORY: _Text(
        "the older history of {}",
        "partition",
        "It was deleted, compacted or not copied. Duplicates, gaps and missing markers there can go unnoticed.",
    ),
    Limit.OLD_MARKERS: _Text(
        "{}",
        "old marker",
        "The logs no longer hold what is needed to compare such a marker with its decision.",
    ),
    Limit.LOG_ENDS: _Text(
        "the last moments of {}",
        "partition",
        "The logs may have grown while they were read. So a recent marker that is missing, or a committed offset "
        "beyond the end of a log, proves nothing.",
    ),
    Limit.NEW_MARKERS: _Text(
        "{}",
        "new marker",
        "The coordinator's log may have been read before the decision. A later audit can compare them.",
    ),
    Limit.ASSUMED_IN_SYNC: _Text(
        "the ISR of {}",
        "partition",
        "The copy has no __cluster_metadata, so the audit assumes that it includes all brokers. If it does not, a "
        "follower that lags can look like a hang or a missing marker.",
    ),
    Limit.TRANSACTION_INDEXES: _Text(
        "some aborts in the .txnindex of {}",
        "replica",
        "On a running broker, the audit checks these files only below the recovery point of a topic that is not "
        "compacted. It checks further replicas only if it has read them in full, and their batches agree.",
    ),
    Limit.UNASKED_COORDINATORS: _Text(
        "the offsets served by {}",
        "group coordinator",
        "A coordinator's memory can differ from its log. Only a fetch from Kafka 3.0 or newer shows that, and only "
        "if the coordinator does not move meanwhile.",
    ),
    Limit.UNCOMPARED_OFFSETS: _Text(
        "what is served for {}",
        "committed offset",
        "The group was committing, its coordinator was loading, or the Kafka user lacks Describe on the group.",
    ),
    Limit.SERVED_ABORTS: _Text(
        "how brokers serve some transactions of {}",
        "partition",
        "The copy lacks their marker, or the broker's list of aborted transactions. A broker sends no list beyond the "
        "last stable offset, and releases up to 1.4 stored none. " + _ASK_AGAIN,
    ),
    Limit.EARLIER_SERVED_ABORTS: _Text(
        "how brokers now serve the older transactions of {}",
        "partition",
        "A broker lists aborted transactions only with their records, and those were not read again. "
        + _ASK_AGAIN,
    ),
    Limit.EARLIER_BATCHES: _Text(
        "new damage in the older batches of {}",
        "partition",
        "An incremental audit does not read them again. To do so, give --read-all.",
    ),
    Limit.EARLIER_NIGHTS: _Text(
        "the applications' commits of {}",
        "earlier night",
        "The checks of applications look back only as far as 1,000,000 commits and outputs reach. They miss a "
        "pattern that takes longer to show, unless you give --read-all.",
    ),
    Limit.LATE_WRITES: _Text(
        "whether {} also committed a late write",
        "COMMIT marker",
        "Without transaction.version 2 or LogAppendTime, a late write looks like a part of the next transaction.",
    ),
    Limit.SEQUENCE_RESTARTS: _Text(
        "duplicates at {}",
        "sequence restart",
        "A batch that begins at 0 again with another checksum can be new, or a retry of the producer's first batch.",
    ),
}
"""The most important come first."""


def list_not_checked(summary: Summary) -> list[str]:
    """Returns each limit with its count and its reason."""
    return [f"Not checked: {subject}. {reason}" for subject, reason in _describe(summary).items()]


def summarise_not_checked(summary: Summary) -> str:
    """Names the first limits in one sentence. The text is empty if none applied."""
    subjects = list(_describe(summary))
    if not subjects:
        return ""
    rest = len(subjects) - MAX_SUMMARISED
    more = f", and {rest} more (see --details)" if rest > 0 else ""
    return f"Not checked: {', '.join(subjects[:MAX_SUMMARISED])}{more}."


def _describe(summary: Summary) -> dict[str, str]:
    counts = summary.get("not_checked", {})
    return {
        text.subject.format(format_count(counts[limit], text.unit, text.units)): text.reason
        for limit, text in _TEXTS.items()
        if limit in counts
    }
