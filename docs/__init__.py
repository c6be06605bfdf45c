"""The manual, and the commands that begin with `python -m docs`."""
