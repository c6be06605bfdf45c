"""Reads and answers the texts that people paste."""
