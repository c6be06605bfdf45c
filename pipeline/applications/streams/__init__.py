"""Checks the changelogs and state stores of Kafka Streams, for the detector in `streams_state.py`.

changelog_clues.py, changelog_owners.py     Which application owns a changelog?
changelog_settings.py, changelogs.py        Can it still rebuild its store?
state_stores.py                             Does the offset of a store fit its changelog?
store_hashes.py, store_contents.py          Do its contents?
changelog_findings.py, store_findings.py    These make the findings.
"""
