"""Asks a running cluster about its open transactions. Begin to read at `cluster.py`."""
