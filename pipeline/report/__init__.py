"""The reports of a run, in files and on the terminal."""
