"""The core as Spark transformations: DataFrames in, a DataFrame out. `kafka_transaction_audit.transforms` offers them.

    logs.py          the DataFrames of some logs, from files (`log_files.py`) or a stored run (`stored_logs.py`)
    gaps.py          whether everything was read
    kafka_source.py  the same from the rows of Spark's Kafka source
    producers.py     producer_history, duplicates
    coordinators.py  coordinator_history, transactions
    partitions.py    open_transactions, zombie_writes
    offsets.py       offset_history, offset_races. `offset_markers.py` checks that they have the markers.
    groups.py        map_groups_with_state
    columns.py       the columns of the logs, and `result_columns.py` those of the results

No rule is written here. Each function renames its input to the columns of the audit's tables, applies the SQL and the
replays of `pipeline.silver` and `pipeline.detect`, and renames the result for people.

An audit reads whole logs, but a caller can pass any rows. So a function first finds out what its rows can prove: from
their offsets (`log_order.py`), or by comparing them with what was read (`extent.py`).
"""
