"""Gives a new or a stored run its verdict, and writes its files."""
