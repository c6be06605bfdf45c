"""What people see before they know an error or a detector, and the commands that decide between its causes."""

from __future__ import annotations

import re
from typing import Any, NamedTuple

from pipeline.answers.answer import Cause, NextStep
from pipeline.answers.consumers.offset_causes import (
    BEYOND_END_CAUSES,
    LARGE_LAG_CAUSES,
    REWIND_CAUSES,
    SMALL_LAG_CAUSES,
)
from pipeline.model.advice import ANY_CLUSTER
from pipeline.model.installation import LAUNCHER


class Symptom(NamedTuple):
    """`pattern` finds the symptom in lower-case words. Without logs, all its causes are open."""

    name: str
    pattern: str
    meaning: str
    causes: tuple[Cause[Any], ...]
    steps: tuple[NextStep, ...]


def _ask(kind: str, text: str, question: str) -> NextStep:
    return NextStep(kind, text, f"{LAUNCHER} show {question}")


_AUDIT = NextStep(
    "audit",
    "Audit the cluster. For copied log directories, use --input instead:",
    f"{LAUNCHER} {ANY_CLUSTER}",
)
_BLOCKED = NextStep(
    "run_blocked",
    "Ask the cluster whether a transaction blocks consumers. This takes seconds and changes nothing:",
    f"{LAUNCHER} blocked {ANY_CLUSTER}",
)
_GROUP = _ask(
    "ask_group",
    "Ask for the group. The answer shows its offsets, what is left to read, and what happened to them:",
    "GROUP",
)
_RECORD = _ask(
    "ask_record",
    "Ask for one of the records. The answer shows whether it was committed, and which groups have passed it:",
    "TOPIC-PARTITION@OFFSET",
)
_READS_ABORTED = Cause[None](
    "read_uncommitted",
    "The consumer uses read_uncommitted, which is the default of the Java client. So it also receives aborted records.",
    "Set isolation.level=read_committed.",
)

SYMPTOMS = (
    Symptom(
        "negative lag",
        r"negative\b.*\blag|\blag\b.*(negative|below (zero|0)| -\d)"
        r"|offsets?\b.*\b(beyond|past|ahead of|(higher|greater|larger|bigger) than)\b.*\b(end|watermark)",
        "The committed offset of a group is higher than the log end offset.",
        BEYOND_END_CAUSES,
        (_AUDIT, _GROUP),
    ),
    Symptom(
        "lag of 1",
        r"\blag\b.*\b(1|2|one|never|not (reach|go|drop|get)|always|constant|remains|stays)\b"
        r"|(constant|permanent|phantom|residual|small) lag|off by one",
        "The lag of a group does not reach 0, although its consumers seem to have read everything. Lag counts "
        "offsets, and not every offset holds a record.",
        SMALL_LAG_CAUSES,
        (_AUDIT, _GROUP),
    ),
    Symptom(
        "aborted records received",
        r"(receiv|read|get|see|consum|deliver)\w*\b.*\b(aborted|uncommitted|rolled back)"
        r"|(aborted|uncommitted) (record|message|data)|empty (record|message)"
        r"|(control|marker) (record|message|batch)",
        "A consumer receives records of aborted transactions, or receives markers as empty messages. The broker "
        "always sends both, and the client must filter them out.",
        (
            _READS_ABORTED,
            Cause("library", "The client library does not filter out aborted records or markers."),
            Cause(
                "mirrored",
                "A mirror read them with read_uncommitted, and wrote them to this cluster as ordinary records.",
            ),
            Cause(
                "committed",
                "The records were written outside a transaction, or their transaction was committed after all.",
            ),
            Cause("index", "The broker's transaction index lacks the abort."),
        ),
        (_AUDIT, _RECORD),
    ),
    Symptom(
        "consumer stuck",
        r"\b(stuck|stall|hang|hung|block|frozen|freez)|\blso\b|last stable|no progress"
        r"|(not|n t|stop\w*) (\w+ )?(consum|read|receiv|mov|advanc|progress)"
        r"|(receives?|reads?|returns?|gets?) (nothing|no )|empty poll",
        "A consumer receives no records, although the partition has newer ones. A read_committed consumer can "
        "only read up to the first offset of the oldest open transaction.",
        (
            Cause(
                "open_transaction",
                "A transaction is still running. It ends with its commit, or at its timeout.",
            ),
            Cause(
                "hanging", "A transaction hangs, which means that no coordinator will ever end it."
            ),
            Cause(
                "pending_offsets",
                "An offset commit of the group waits in an open transaction, so a starting consumer cannot fetch "
                "its offsets.",
            ),
            Cause(
                "aborted_stretch",
                "The consumer stands before markers or aborted records, and seeks back after each empty poll.",
            ),
            Cause(
                "consumer",
                "The consumer has crashed, has no partitions, or is in one rebalance after another.",
            ),
        ),
        (
            _BLOCKED,
            _AUDIT._replace(
                text="If nothing hangs, audit the cluster. For copied log directories, use --input instead:"
            ),
            _GROUP,
        ),
    ),
    Symptom(
        "offsets went back",
        r"rew[io]u?nd|(went|go|goes|going|jump\w*|mov\w+) back"
        r"|offsets?\b.*\b(reset|regress|lost|gone|expired|disappear)|(lost|reset) offsets?|reprocess"
        r"|re ?(read|consum)|from (the )?(beginning|start|scratch)",
        "A group reads records that it had already read.",
        (
            *REWIND_CAUSES,
            Cause(
                "removed",
                "The group's offsets expired or were deleted, and auto.offset.reset moved it.",
            ),
        ),
        (_AUDIT, _GROUP),
    ),
    Symptom(
        "duplicates",
        r"duplicat|\bdup(e|es|s)?\b|\btwice\b|\bdouble[ds]?\b|more than once|multiple times|redeliver"
        r"|same (record|message|event)",
        "A record arrives more than once. Either it is in the log twice, at two offsets, or a consumer read the "
        "same offset twice. Compare the partitions and offsets of the two first.",
        (
            _READS_ABORTED,
            Cause(
                "sent_again",
                "The application sent the record again after an error or a restart. Idempotence only covers the "
                "producer's own retries.",
            ),
            Cause(
                "retry",
                "The producer retried a batch, and idempotence was off or the broker had lost the producer's state.",
            ),
            Cause(
                "read_again",
                "The consumer read the same offset again, because its commit was missing, too low, or went back.",
            ),
            Cause(
                "zombie",
                "An old instance of the application kept writing, because its successor uses another transactional id.",
            ),
        ),
        (
            NextStep(
                "audit",
                "Audit the cluster. With the setting deep: true, the audit also compares the contents of records:",
                f"{LAUNCHER} {ANY_CLUSTER}",
            ),
            _ask(
                "ask_record",
                "If the offsets differ, ask for both. If one is ABORTED, the consumer did not filter it out:",
                "TOPIC-PARTITION@OFFSET",
            ),
            _ask("ask_group", "If the offset is the same, ask for the group:", "GROUP"),
        ),
    ),
    Symptom(
        "gaps in offsets",
        r"\b(gaps?|holes?)\b|(skip\w*|missing) offsets?"
        r"|offsets?\b.*\b(skip|missing|jump|consecutive|contiguous|sequential|by (2|two))|count\b.*\b(differ|match)",
        "The offsets that a consumer receives are not consecutive, or there are fewer records than offsets. That "
        "alone is no loss.",
        (
            Cause("markers", "Each transaction ends with a marker, which takes up one offset."),
            Cause("aborted", "A read_committed consumer skips aborted records."),
            Cause("compacted", "Compaction removed older values of a key."),
        ),
        (
            _AUDIT,
            _ask(
                "ask_record",
                "Ask for an offset that the consumer did not receive:",
                "TOPIC-PARTITION@OFFSET",
            ),
        ),
    ),
    Symptom(
        "missing records",
        r"\b(missing|lost|loss|los(e|es|ing)|disappear\w*|vanish\w*|dropped|skipped)\b"
        r"|(never|not) (arriv|visible|deliver)",
        "A record was sent, but a consumer did not receive it.",
        (
            Cause(
                "aborted",
                "Its transaction was aborted, for example at its timeout, and the application did not send it again.",
            ),
            Cause("held_back", "An open transaction holds it back."),
            Cause(
                "skipped",
                "The group skipped it, because its offset was reset or was committed too early.",
            ),
            Cause("removed", "Retention or compaction removed it before it was read."),
            Cause("truncated", "A new leader did not have it."),
        ),
        (
            _AUDIT,
            _RECORD,
            _ask(
                "ask_id",
                "If you do not know its offset, ask for the producer. The answer lists its aborted transactions:",
                "TRANSACTIONAL_ID",
            ),
        ),
    ),
    Symptom(
        "growing lag",
        r"\blag(s|ging)?\b|behind|slow consumer",
        "The distance between the log end offset and the committed offset of a group is large or grows.",
        LARGE_LAG_CAUSES,
        (_BLOCKED, _AUDIT, _GROUP),
    ),
)
"""The more specific symptoms come first, because the first one that fits is taken."""
_MAX_WORDS = 40


def find_symptom(text: str) -> Symptom | None:
    """Returns the symptom that a few words describe. A single word with `_` or `/` is a name, not a symptom."""
    words = re.sub(r"-(?!\d)|[^\w-]|_", " ", text.lower()).split()
    if len(words) > _MAX_WORDS or re.fullmatch(r"\S*[_/]\S*", text.strip()):
        return None
    return next(
        (symptom for symptom in SYMPTOMS if re.search(symptom.pattern, " ".join(words))), None
    )
