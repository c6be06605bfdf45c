"""Decides how certain each finding is, and only then which of its steps it may show.

1. A class of findings declares what its proof rests on (`FindingClass.rests_on`).
2. `signs.py` says what the input shows: a dump text, a wrong clock, and so on.
3. `decision.py` has the table that makes open assumptions and a certainty of these two.
4. `advice.py` takes from an unproven finding the steps that cannot be undone.

No module here knows a detector. `pipeline/gate/unproven.py` then says what an unproven finding means for the verdict.
"""
