"""Makes the gold tables: findings with their statuses, and metrics."""
