"""Reads the user's tables and their history."""
