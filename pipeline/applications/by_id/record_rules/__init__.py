"""Measures the rules of `gate.records`, with the same readers and the same join as declared pipelines."""
