"""The audit's rules as Spark transformations: DataFrames in, a DataFrame out.

logs = kta.read_logs("/copies/tonight")
transforms.duplicates(logs.batches.where("topic = 'orders'")).show()

The functions are lazy, and set nothing in the session. They only observe: a verdict and advice need an audit.

Repeated rows count once. Rows of two clusters, or of a topic that was created again, need two values of `copy`. If a
function meets two different rows with one offset and leader epoch, the job fails.
"""

from pipeline.transforms.coordinators import coordinator_history, transactions
from pipeline.transforms.groups import map_groups_with_state
from pipeline.transforms.kafka_source import decode_consumer_offsets, decode_transaction_state
from pipeline.transforms.offsets import offset_history, offset_races
from pipeline.transforms.partitions import open_transactions, zombie_writes
from pipeline.transforms.producers import duplicates, producer_history

__all__ = [
    "coordinator_history",
    "decode_consumer_offsets",
    "decode_transaction_state",
    "duplicates",
    "map_groups_with_state",
    "offset_history",
    "offset_races",
    "open_transactions",
    "producer_history",
    "transactions",
    "zombie_writes",
]
