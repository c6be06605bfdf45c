"""Checks whether the number of records that an application wrote fits the number that it consumed.

    ledger/         What did each transaction consume and write? This makes the tables.
    counting/       Do these counts fit together?
    inferred/       Does an application without a declaration look faulty? For `application_offsets.py`.
    declared/       Do the counts keep to the user's declaration? For `declared_application.py`.

`assessment.py` counts each application once. Both detectors report from it, so they cannot disagree about a count.
"""
