"""Checks whether each send of a declared producer is in its topic, exactly once."""
