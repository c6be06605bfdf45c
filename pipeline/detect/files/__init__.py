"""Checks a broker's indexes, snapshots and compacted segments against its log."""
