"""Checks record by record whether a declared pipeline or producer has delivered exactly once.

The folders follow a record:

    read/       Reads both sides, and hashes the ids.
    match/      Decides which records are due, and finds the partner of each.
    account/    Decides what it means that a record has no partner, or too many. Stores ranges and counts.
    causes/     Finds what happened at those ranges, such as an abort or a restart.
    report/     Makes findings and advice of them, for the detector in `delivery.py`.

The first three use Spark, and `pipeline/run/stages/delivery.py` runs them. The last two only read the stored rows.
A producer has fewer steps: `account/sends` also decides whether a missing send is due, and finds its cause.
`record_rules/` measures `gate.records` with the same readers and the same join.

    Where is it decided that a missing send is lost?        account/sends/judgement.py
    And that a missing record of a pipeline is lost?        account/pipelines/judgement.py
    What may excuse either?                                 account/accounting.py
"""
