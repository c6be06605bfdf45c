"""Finds what happened to an application at the records that it has lost or repeated."""
