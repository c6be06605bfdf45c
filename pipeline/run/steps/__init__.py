"""Hands a run from `ingest` to `replay` and `detect`."""
