"""Finds what earlier runs have read, and decides what an incremental audit reads."""
