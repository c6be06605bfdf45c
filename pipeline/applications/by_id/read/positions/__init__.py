"""Says how far a pipeline had read its input at any time."""
