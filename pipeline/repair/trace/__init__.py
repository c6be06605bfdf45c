"""Follows the id of an event through the declared applications of a stored run, and lists the ids of a finding.

An output stores no id, so `search` reads the topics and tables again. `answer` decides nothing by itself: a record is
lost or repeated only if a finding of the run covers it.
"""
