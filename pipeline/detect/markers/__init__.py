"""The rules of the detector `marker_audit` that have queries of their own."""
