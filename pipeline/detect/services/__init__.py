"""The rules of the detectors `application_offsets` and `declared_application`, which read the ledger."""
