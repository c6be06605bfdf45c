"""Uses the history of a table to tell why a row is missing."""
