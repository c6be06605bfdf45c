"""Holds an application against its declaration."""
