"""Fetches the logs of a running cluster into a copy. Begin to read at `cluster.py`."""
