"""The findings of the detector `streams_state`."""
