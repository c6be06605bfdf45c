"""Decides which input records of a pipeline must have arrived by now."""
