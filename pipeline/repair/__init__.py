"""Reads the records of a finding, so that users can repair its damage. Nothing here writes to Kafka."""
