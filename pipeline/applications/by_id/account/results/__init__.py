"""Turns the decisions about a pipeline into the counts that a run stores."""
