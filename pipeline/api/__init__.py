"""What Python users call. It is installed as `kafka_transaction_audit`."""
