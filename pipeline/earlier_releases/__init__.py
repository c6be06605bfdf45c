"""Opens what earlier releases have stored, and brings it into today's form.

Most differences need no code: a table that an output lacks is empty, and a column that a file lacks is null. The reader
of such a column knows what its null means. All that has to be converted or corrected is here:

    What they stored                        Module                  Called by
    the folders and properties of tables    layouts.py              `storage`
    tables without a mark                   unmarked_tables.py      `storage/ownership.py`
    summary.json                            summaries.py            `model/summary.py`, and its readers
    advice as text                          advice.py               `model/finding.py`
    doubts and notes as sentences           sentences.py            the readers of summaries and visits
    a fetched copy that may be too short    unverified_fetches.py   `bronze/inputs/plan.py`
    findings without proofs                 recovered_proofs.py     `run/stored_proofs.py`
    proofs without their assumptions        proofs.py               `run/stages/finding_passes.py`
    findings of a rule that was wrong       corrections.py          `run/stages/finding_passes.py`
                                            marker_corrections.py
    wrong causes of a table's missing rows  stored_causes.py        `applications/by_id/account`

For example, a run opens an output of 1.3.0. `summaries.py` completes its summaries, and `advice.py` divides its advice
into steps. Its proofs have the `RULE_VERSION` 1, so `proofs.py` adds their assumptions, and `corrections.py` names the
false ones, which the run then ends.

The command `mirror` has its own kind of run, which `mirror/stored_runs.py` completes.
A contract in `setup.cfg` lists all modules that may import this package.
Tests: `tests/storage/test_released_*.py` open a stored output of each release.
"""
