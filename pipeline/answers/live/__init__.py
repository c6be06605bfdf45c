"""The answer of `blocked`, which asks a running cluster."""
