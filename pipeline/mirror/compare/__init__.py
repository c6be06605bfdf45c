"""Compares each partition in a task, and finds where its groups resume. Begin to read at `comparison.py`."""
