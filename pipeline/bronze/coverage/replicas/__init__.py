"""Says which brokers and replicas a copy holds, and until when they were current."""
