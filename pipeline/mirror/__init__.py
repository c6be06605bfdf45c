"""Compares a cluster with its mirror. Begin to read at `audit.py`. No stage imports this package."""
