"""The parts of the detector `marker_audit`."""
