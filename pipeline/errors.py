"""The errors that `catalog` and `session` raise, under the names by which their callers import them."""

from pipeline.model.errors import AuditError, StorageError, UnsupportedEnvironment, UsageError

__all__ = ["AuditError", "StorageError", "UnsupportedEnvironment", "UsageError"]
