"""Compares a cluster with its mirror. No stage imports this package.

Begin to read at `audit.py`, which makes a run. `stored_runs.py` reads one. A run goes through these folders:

    clusters     opens both sides, pairs their topics, and reads their groups
    compare      compares each partition in a task, and finds where its groups resume
      records    reads the partition of each side into arrays of hashes
      align      matches these records, by order or by key
    results      makes the findings, doubts, rows and resume files
    report       shows them on the screen, as a page and as metrics
"""
