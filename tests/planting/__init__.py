"""Editing of copied recordings: the mechanics behind `tests/support/plant.py`."""
