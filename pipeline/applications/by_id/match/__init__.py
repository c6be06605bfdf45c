"""Finds the partner of each record on the other side."""
