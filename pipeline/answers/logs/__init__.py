"""Answers about topics, partitions and single records."""
