"""The Python API is the package `kafka_transaction_audit`. Only a released module name remains here."""
