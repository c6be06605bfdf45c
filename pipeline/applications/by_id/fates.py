"""What the comparison of a pipeline says about records: the values of the column `fate` in `request.RESULT`.

| Type             | It says                                      | Rows            | Main reader in `account`     |
|------------------|----------------------------------------------|-----------------|------------------------------|
| `RecordFault`    | What is wrong with a record.                 | Runs of offsets | `judgement.py`               |
| `FaultCandidate` | That a record may be the one with a fault.   | Runs of offsets | `judgement.py`               |
| `ComparisonSign` | How far the comparison can be trusted.       | Mostly sums     | `judgement.py`               |
| `FieldFate`      | What a field of `same` shows, if no change.  | Sums            | `field_proofs.py`            |
| `InputFate`      | How an input record counts.                  | Mostly sums     | `results/input_counts.py`    |
| `OutputFate`     | How an output record counts.                 | Sums            | `results/output_counts.py`   |
| `Recount`        | How the counts of several runs add up.       | Sums            | `results/rows.py`            |

A record can have several fates. For example, a lost record is also due. The comparison goes either by the ids in the
records, or by the offsets that a table has stored. "By id" and "By offset" mark the fates that only one way gives.
`comparison.py` has the condition of each fate.
"""

from enum import StrEnum


class RecordFault(StrEnum):
    """A difference between input and output. A proven one is stored with its value as the `effect`."""

    LOST = "lost"
    """Due input with too few outputs."""
    REPEATED = "repeated"
    """Input with too many outputs, and the outputs that are too many."""
    ABORTED = "aborted"
    """Aborted input that was delivered."""
    UNEXPECTED = "unexpected"
    """Due output that no input explains."""
    CHANGED = "changed"
    """By id: input whose output has another value in a field of `same`. Each field has its own rows."""


class FaultCandidate(StrEnum):
    """By id: a record that shares its id with one that has a fault. Its value is stored like that of a fault.

    If five records have one id and four outputs, one is lost, but nothing says which. So one of them gets the fault
    as a *stand-in*, which is not exact and only serves the count. All five are *candidates*.
    """

    LOST = "maybe_lost"
    REPEATED = "maybe_repeated"
    ABORTED = "maybe_aborted"


CANDIDATES = {
    RecordFault.LOST: FaultCandidate.LOST,
    RecordFault.REPEATED: FaultCandidate.REPEATED,
    RecordFault.ABORTED: FaultCandidate.ABORTED,
}


class ComparisonSign(StrEnum):
    """By id: something that supports or weakens the proof of a fault."""

    DELIVERED = "delivered"
    """Input that arrived. Its `first_offset` has a meaning, but its count is not that of all arrived records."""
    AHEAD = "ahead"
    """Output of pending input. Only its `first_offset` has a meaning."""
    SHARED_ID = "shared_id"
    """Input with the id of an earlier input record."""
    UNDECODED = "undecoded"
    """Records whose id could not be read. Each may be the counterpart of any record of the other side."""
    DECIDED_HOLE = "decided_hole"
    """Offsets that the cleaner has removed below `LogWindow.decided_below`."""
    SEEN_HOLE = "seen_hole"
    """Those that it has removed from there up to `LogWindow.seen_below`."""
    UNSEEN_HOLE = "unseen_hole"
    """Those that it has removed from there on."""
    COMPACTED_REPEAT = "compacted_repeat"
    """In runs: like `RecordFault.REPEATED`, but the cleaner may have removed further input with the same id."""
    OLDER_REPEAT = "older_repeat"
    """A further output of an id that also has one below `LogWindow.older_below`. It is no `RecordFault.REPEATED`."""
    GONE = "gone"
    """Output that the broker has removed since its headers were fetched. Only `last_offset` has a meaning."""


HOLE_SIGNS = ComparisonSign.DECIDED_HOLE, ComparisonSign.SEEN_HOLE, ComparisonSign.UNSEEN_HOLE
"""In the order of their offsets."""


class FieldFate(StrEnum):
    """By id: the state of one field of `same` in a record that has arrived. See `match/fields.py`."""

    EQUAL = "equal_field"
    """It has a value, which is the same on both sides. The sieve has dropped most of these."""
    AMBIGUOUS = "ambiguous_field"
    """Several records with its id have different values, so nothing says which belong together."""
    UNREADABLE = "unreadable_field"
    """A record with its id cannot be decoded."""


class InputFate(StrEnum):
    """A count of input records."""

    DUE = "due"
    """All readable input in `LogWindow.due` that could be compared, whatever became of it."""
    PENDING = "pending"
    """Readable input after `LogWindow.due`."""
    AWAITED = "awaited"
    """Pending input that needs an output, and has none yet."""
    MAYBE_AWAITED = "maybe_awaited"
    """By id: pending input whose id has outputs, but too few. The missing one may be that of an older record."""
    MAYBE_REMOVED = "maybe_removed"
    """By id, in runs: due input whose output is missing, and may have been removed. See `LogWindow.uncut_from`."""
    REPAIRED = "repaired"
    """By id, in runs: input in `LogWindow.watched` that has its output. It is exact if that output is new."""
    UNCHECKED = "unchecked"
    """Input in `LogWindow.due` that cannot be compared, such as a tombstone if the id is in the value."""
    DROPPED = "dropped"
    """Due input without an output, if the bounds allow that."""
    BEFORE_START = "before_start"
    """By id: due input that the application may never have been meant to read. See `LogWindow.started_by`."""
    AMBIGUOUS = "ambiguous"
    """By id: due input that is lost, unless the missing output is that of another record with its id."""
    EXCLUDED = "excluded"
    """By offset: due input that has a row although the pipeline should have dropped it."""
    DEAD_LETTER = "dead_letter"
    """Input of `Request.dead_letters` without an output. Like the next two, it is neither `DUE` nor `PENDING`."""
    DUPLICATE = "duplicate"
    """By id: input that `Request.deduplicates` leaves out."""
    WITHOUT_ID = "without_id"
    """By id: undecoded input from `LogWindow.due` on."""


class OutputFate(StrEnum):
    """A count of outputs. `schemas.delivery.OutputCount` describes the parts."""

    ALL = "output"
    """By id: all output. What the other parts leave of it is matched."""
    MATCHED = "matched_output"
    """By offset."""
    UNMATCHED = "unmatched_output"
    """By id."""
    UNCHECKED = "unchecked_output"
    """By id."""
    SURPLUS = "surplus_output"
    EARLIER = "earlier_output"


class Recount(StrEnum):
    """A count that an incremental audit needs to count each input record once. See `LogWindow.counted_below`."""

    DUE = "recounted_due"
    """By id: the due input that an earlier run has counted too."""
    DROPPED = "dropped_again"
    """By id: the dropped records among those."""
    ARRIVED = "recounted_arrived"
    """By offset: the offsets that an earlier run has counted, and that have their rows now."""
    STORED = "stored"
    """By offset: offsets below the end of `LogWindow.due` that have their rows, but whose records have left the log."""


Fate = RecordFault | FaultCandidate | ComparisonSign | FieldFate | InputFate | OutputFate | Recount
"""No two have the same value, because they share a column."""
