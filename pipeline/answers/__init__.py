"""What `show`, `explain` and `blocked` answer. None of it needs Spark."""
