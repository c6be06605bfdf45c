"""Turns the bytes of a file into its bronze rows."""
