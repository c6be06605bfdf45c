"""Turns a comparison into findings, doubts, rows, the summary and the resume files."""
