"""`gate.records`: whether committed records were lost or duplicated."""
