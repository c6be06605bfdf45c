"""What the tests share: builders of logs, the harness, and the Spark session."""
