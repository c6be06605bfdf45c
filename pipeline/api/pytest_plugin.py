"""Loads the fixture `kafka_audit` for scripts that set `PYTEST_PLUGINS=pipeline.api.pytest_plugin`."""

pytest_plugins = ["kafka_transaction_audit.pytest_plugin"]
