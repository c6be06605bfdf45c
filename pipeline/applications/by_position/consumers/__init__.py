"""The rules of `consumer_history`."""
