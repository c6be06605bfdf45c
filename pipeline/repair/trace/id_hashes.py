"""Looks for an id among hashes, so that a column equals it exactly where it does for the audit."""

from pyspark.sql import Column
from pyspark.sql import functions as F

from pipeline.applications.by_id.read.payloads.identity import hash_columns
from pipeline.repair.trace.logs import EventKey


def hash_id(wanted: EventKey, hash_key: bytes) -> tuple[int, int]:
    """Returns `hash_high` and `hash_low`. They do not depend on where a record has the id."""
    identity = ",".join("key" for _ in wanted)
    ((high, low, _),) = hash_columns(
        [[part] for part in wanted], identity, hash_key
    ).values.tolist()
    return high, low


def has_id(wanted: EventKey, hash_key: bytes) -> Column:
    high, low = hash_id(wanted, hash_key)
    has_form = F.lit(low).isin(F.col("hash_low"), F.col("hash_written"))
    return (F.col("hash_high") == F.lit(high)) & has_form
