"""The classes of the detector `visibility`, with the texts that its checks of files and of Fetch responses share."""

from operator import attrgetter

from pipeline.detect.common.detector import ClassIdentity, FindingClass
from pipeline.detect.files.broker_files import REBUILD_TXN_INDEXES
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import CRITICAL, INFO, MINOR, PROVEN
from pipeline.model.premises import Premise

CODE = "visibility"
identify_transaction = attrgetter("label", "topic", "partition", "producer_id", "last_offset")
"""The marker stays the same if another run reads more or less of the transaction's records."""
ABORTED_EXPOSED = FindingClass(
    CODE,
    "aborted_exposed",
    (CRITICAL,),
    PROVEN,
    "The `.txnindex` or a Fetch response does not list an aborted transaction.",
    rests_on=(Premise.WHOLE_FILES, Premise.PARTITION_NAME),
    advice=Advice(
        "Consumers may have processed aborted records.",
        REBUILD_TXN_INDEXES,
        Step("Check what downstream systems did with the aborted records."),
    ),
    identity=ClassIdentity(get_fault_key=identify_transaction),
)
COMMITTED_HIDDEN = FindingClass(
    CODE,
    "committed_hidden",
    (CRITICAL,),
    PROVEN,
    "The `.txnindex` or a Fetch response lists a committed transaction as aborted.",
    rests_on=(Premise.WHOLE_FILES, Premise.PARTITION_NAME),
    advice=Advice(
        "Consumers that read from this broker have skipped committed records.",
        REBUILD_TXN_INDEXES,
        Step("Let those consumers read the records again."),
    ),
    identity=ClassIdentity(get_fault_key=identify_transaction),
)
OUTCOME_REMOVED = FindingClass(
    CODE,
    "outcome_removed",
    (CRITICAL,),
    PROVEN,
    "A compacted log has kept records of a transaction, but has lost their marker or their entry in `.txnindex`.",
    rests_on=(Premise.WHOLE_FILES, Premise.PARTITION_NAME),
)
INDEX_WRONG = FindingClass(
    CODE,
    "index_wrong",
    (CRITICAL, MINOR, INFO),
    PROVEN,
    "An entry of `.txnindex` has the wrong first offset, or no marker. This is minor if the entry is only in "
    "the file of another segment, and info if its producer is not in the log.",
    rests_on=(Premise.WHOLE_FILES, Premise.PARTITION_NAME),
    advice=REBUILD_TXN_INDEXES,
)
CLASSES = (ABORTED_EXPOSED, COMMITTED_HIDDEN, OUTCOME_REMOVED, INDEX_WRONG)
EXPOSED_TITLE = "read_committed consumers get aborted records of {name} from offset {offset}"
HIDDEN_TITLE = (
    "read_committed consumers do not get committed records of {name} from offset {offset}"
)
REMOVED_TITLE = (
    "Compacted records of {name} from offset {offset} have lost the outcome of their transaction"
)
REWRITE_KEYS = Advice(
    "Until these records are replaced, do not abort them, rebuild this partition's indexes, or add a replica. In a "
    "log that has lost a marker, each of these can hide committed records.",
    Step(
        "Save the records with a read_uncommitted consumer. Find out from the application which value each of "
        "their keys should have. The cleaner may have removed a committed value in favour of an aborted one.",
        saves_records=True,
    ),
    Step(
        "Have the application write the right value, or a tombstone, for each of these keys. The next compaction "
        "then removes the old records."
    ),
    Step(
        "Run blocked. A replica that holds the records open does not compact them. If the leader does, follow the "
        "printed steps, but only after the keys were written again."
    ),
    Step("If the records were aborted, check what downstream systems did with them."),
)
