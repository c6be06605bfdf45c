"""Decides whether Spark's web UI may run. By default, anyone who can reach the driver can read it.

It shows the plans of queries with their constants, the messages of failed tasks, the command line of a submitted
program, and Spark's settings. Of these, `spark.redaction.regex` covers only the last two.

Only commands ask. A session of the Python API outlives its call, and the next call may have something to hide.
"""

from pipeline.model.credentials import has_credentials
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.config import Config


def is_safe_to_show(config: Config) -> bool:
    """Whether the UI can show no secret, and nothing that `redact` hides, during a command with these settings."""
    if config.redact or any(map(_has_private_plans, config.applications)):
        return False
    locations = [entry.checkpoint for entry in config.applications if entry.checkpoint]
    locations += [place for entry in config.applications for place in entry.locations]
    addresses = [
        *config.inputs,
        *config.state_dirs,
        *config.mirror.target_inputs,
        config.publish,
        *(location.target for location in locations),
    ]
    return not any(has_credentials(address) for address in addresses if address)


def _has_private_plans(entry: DeclaredApplication) -> bool:
    """A plan quotes the user's SQL. It has the run's hash key wherever SQL does the hashing (`hash_kafka_key`)."""
    hashes_in_sql = entry.upserts or entry.dead_letters or (entry.by and entry.tables)
    return entry.has_sql or bool(hashes_in_sql)
