"""Reads and writes the tables of a run. Start at `run_tables.py`."""
