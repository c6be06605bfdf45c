"""Reads both sides of a declaration, and what the earlier run has stored of it."""
