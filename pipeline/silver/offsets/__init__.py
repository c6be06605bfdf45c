"""The replay of `__consumer_offsets`."""
