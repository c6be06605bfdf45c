"""Answers about consumer groups."""
