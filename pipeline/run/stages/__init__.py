"""The Spark jobs of an audit. Each reads tables, transforms them and writes tables."""
