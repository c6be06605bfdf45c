"""Helps to write the setting `applications`, from a bounded sample of records. It stores nothing.

    records.py       reads the records around an offset of each partition
    For `init`:
    groups.py        what an audit without declarations shows of each group
    samples.py       keeps of each record what can be an id, or the kind of an event
    links.py         finds the id that an input and an output share, and counts the outputs of each input
    filters.py       finds the kinds of events that have no output
    outputs.py       finds the topics that a group writes
    entries.py       decides how much to declare, and what to ask
    draft.py         writes the YAML
    For `doctor`:
    inventory.py     lists the topics and the positions of the groups
    checks.py        opens what a declaration names, and tries it on the records

Tests: `tests/declaring`.
"""
