"""Counts the input and the output of each transaction, for declared and undeclared applications alike."""
