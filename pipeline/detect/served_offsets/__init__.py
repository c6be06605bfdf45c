"""The rules of the detector `served_offset`."""
