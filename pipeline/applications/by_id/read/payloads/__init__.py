"""Decodes keys and values, and hashes the id of each record."""
