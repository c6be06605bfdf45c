"""Compares a table that has one row for each key."""
