"""Decodes the files of Kafka's log directories.

Nothing here uses Spark, a clock or a logger. Bad bytes in a log are returned as `batch.Damage`. Any other structure
that cannot be decoded raises `errors.WireError` and no other exception.
"""
