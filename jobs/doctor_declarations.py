"""The part of `doctor` that checks schemas, databases and the setting `applications`."""

from collections.abc import Iterator, Sequence

from pyspark.sql import SparkSession

from jobs import sql
from pipeline.applications.by_id.match.due.selection import check_conditions
from pipeline.applications.by_id.read.payloads.formats import load_decoder
from pipeline.declaring.checks import Check, DeclarationCheck, Logs, Status
from pipeline.declaring.inventory import take_inventory
from pipeline.model.errors import AuditError
from pipeline.model.text import format_count
from pipeline.report import screen
from pipeline.settings.config import Config
from pipeline.spark.databases import attach_databases
from pipeline.spark.session import mute_log

_EXIT_CODES = {Status.WRONG: 2, Status.UNSURE: 3}


def run(config: Config, spark_options: Sequence[str]) -> set[int]:
    """Prints each check as soon as it is done. Returns the exit codes of those that did not pass."""
    target = screen.make_console()
    codes = set()
    for status, text in _list_checks(config, spark_options):
        screen.print_line(target, text, prefix=f"{status:7}")
        if status in _EXIT_CODES:
            codes.add(_EXIT_CODES[status])
    if config.applications and not (config.inputs or config.cluster.bootstrap_server):
        text = "To check the groups, topics and ids too, add --bootstrap-server or --input."
        screen.print_line(target, text, prefix="later  ")
    return codes


def _list_checks(config: Config, spark_options: Sequence[str]) -> Iterator[Check]:
    """A mistake that concerns all declarations ends the checks."""
    has_tables = any(entry.locations for entry in config.applications)

    def start_spark() -> SparkSession:
        return sql.start_spark(spark_options, with_delta=has_tables)

    try:
        for settings in config.gate.records.formats:
            load_decoder(settings)
            if settings.path:
                yield Check(Status.OK, f"schema {settings.path}")
        has_sql = (
            any(entry.where for entry in config.applications) or config.gate.records.conditions
        )
        if has_tables or has_sql:
            mute_log(start_spark())
            check_conditions(start_spark(), config)
            attach_databases(start_spark(), config.databases)
        logs = None
        if config.inputs or config.cluster.bootstrap_server:
            logs = Logs(config, take_inventory(config))
            if address := config.cluster.bootstrap_server:
                yield Check(
                    Status.OK, f"cluster {address}: {format_count(len(logs.topics), 'topic')}"
                )
    except AuditError as error:
        yield Check(Status.WRONG, str(error))
        return
    for entry in config.applications:
        for status, text in DeclarationCheck(entry, logs, start_spark).run():
            yield Check(status, f"{entry.title}: {text}")
