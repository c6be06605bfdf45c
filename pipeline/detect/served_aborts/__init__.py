"""Compares the aborted transactions of Fetch answers with the markers, for the detector `visibility`."""
