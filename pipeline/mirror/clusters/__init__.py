"""Opens the source and the target, pairs their topics, and reads their groups. Begin to read at `opening.py`."""
