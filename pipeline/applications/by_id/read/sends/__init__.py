"""Reads a producer's own record of its sends, from a file, a table or a query."""
