"""Matches the records of two logs, by order or by key. Begin to read at `matching.py`."""
