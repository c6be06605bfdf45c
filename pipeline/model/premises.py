"""What the proof of a finding can rest on, beyond the rows that its detector has read.

Each `FindingClass` lists its premises in `rests_on`. `pipeline/gold/certainty/decision.py` says which kind of input
leaves each of them open. A premise is a question about the copy. A question about the application is an `Assumption`,
which the detector opens itself.
"""

from enum import Enum


class Premise(Enum):
    """The values are the sentences of the manual."""

    # The files
    LOG_END = "Something is still missing at the end of a log, such as a marker."
    COUNTED_LOGS = "The logs of an application's commits and outputs go on after the records that were counted."
    WHOLE_FILES = (
        "No line is missing from a snapshot, from an index, or from the end of a compacted segment."
    )
    BATCH_HEADERS = "The checksums and leader epochs of the batches show no harmless cause."
    PARTITION_NAME = "The batches belong to the partition that the input names."

    # The clocks
    OVERDUE_MARKER = "If open records lack the marker of a completed transaction, that marker was due before the copy."
    AGE_OF_RECORDS = "The coordinator's log goes on after the time of the open records."
    COPY_AFTER_EVENT = (
        "A log was copied after an event in another log, or in a file of an application."
    )
    COPY_AFTER_COMMIT = "A log was copied after a commit of the finding's group."
    ORDER_OF_EVENTS = "Of two events in different logs, one came first."

    # The finding that causes this one (`DetectorReport.caused_by`)
    CAUSE_HANGS = "If its records are part of a hanging transaction, that transaction really hangs."
    CAUSE_IS_OPEN = (
        "If its records are part of a hanging transaction, no marker has ended them since."
    )
