"""Reads the records of topics, and says which offsets their logs have lost."""
