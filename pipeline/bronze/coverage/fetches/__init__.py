"""Says what a copy shows that was fetched from a running cluster."""
