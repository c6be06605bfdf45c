"""The folders and the properties of tables that only the outputs of earlier releases have."""

import re
from collections.abc import Mapping

SHARED_FOLDERS = {
    **dict.fromkeys(("coordinator_step", "transaction", "owner"), "silver/coordinator"),
    **dict.fromkeys(("partition_txn", "transaction_partition"), "silver/partition_history"),
}
"""Output formats 1 and 2 store these tables together, told apart by `kind`. They do not store derived tables."""
INDEXED_COLUMNS = "delta.dataSkippingNumIndexedCols"
"""The property of a Delta table that says for how many columns its log has statistics."""
SEGMENT_CACHE = "bronze/_readings"
"""Up to 1.3.0, full audits cached decoded segments in this folder of the output. A run removes it."""
SEGMENT_CACHE_FILES = re.compile(r"[0-9a-f]{40}\.parquet")


def lacks_statistics(properties: Mapping[str, str]) -> bool:
    """Whether a Delta table has the properties of output formats 1 and 2, which turn its statistics off."""
    return properties.get(INDEXED_COLUMNS) == "0"
