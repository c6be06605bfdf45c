"""Finds and lists what there is to read: log directories, archives, dump texts and exports."""
