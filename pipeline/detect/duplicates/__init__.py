"""The parts of the detector `duplicate_batch`."""
