"""Decides what it means that a record has no partner. `accounting.py` has the rules that all declarations share."""
