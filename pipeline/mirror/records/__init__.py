"""Reads one partition of one side into arrays of hashes. Begin to read at `logs.py`."""
