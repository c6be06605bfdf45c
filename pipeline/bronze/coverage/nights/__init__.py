"""Joins what this run has read with what earlier runs and copies have shown."""
