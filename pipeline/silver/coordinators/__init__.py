"""The replay of `__transaction_state`."""
