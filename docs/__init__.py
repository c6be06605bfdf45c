"""The manual, and the command `python -m docs.ask`."""
