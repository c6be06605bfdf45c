"""The command line. It is checked completely before Spark, or anything else that is slow, is imported."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import click

from jobs import doctor, set_up
from jobs import run as job
from jobs.messages import print_message
from jobs.options import (
    BLOCKED,
    COMMON,
    CONNECTION,
    COPY,
    FETCH_ALONE,
    FETCHING,
    JOB,
    PAGE,
    POLICY,
    READING,
    SELECTION,
    Options,
    refuse_empty,
)
from pipeline.model.errors import AuditError
from pipeline.model.installation import PROGRAM
from pipeline.model.text import sanitise, suggest_nearest
from pipeline.model.version import VERSION

SPARK = "--spark"
_AUDIT_JOBS = {
    "ingest": "Step 1: read the logs into the bronze tables.",
    "replay": """Step 2: replay producers, coordinators and offsets.

    It continues from the tables that ingest wrote to --output. With --input or --bootstrap-server, it ingests first.
    """,
    "detect": """Step 3: look for faults, and give a verdict.

    It continues from the tables that replay wrote to --output. With --input or --bootstrap-server, it runs all steps.
    """,
    "audit": "Run all steps and give a verdict (the default).",
}
_OUTPUT = click.option(
    "--output",
    default="./audit-output",
    metavar="DIR",
    help="The folder or address of the audit's output.",
    show_default=True,
)


class OutputClosed(Exception):
    """The output was closed by its reader, as `... | head -1` does."""


class Job(click.Command):
    """A command whose options have no empty values."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        rest = super().parse_args(ctx, args)
        for param in self.get_params(ctx):
            value = ctx.params.get(param.name or "")
            refuse_empty(ctx, param, value if isinstance(value, tuple) else (value,))
        return rest


class Jobs(click.Group):
    """A group whose default command is `audit`."""

    command_class = Job

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Inserts `audit` if no job is named."""
        wants_help = bool(args) and args[0] in ("--help", "-h", "--version")
        if not wants_help and (not args or args[0].startswith("-")):
            args = ["audit", *args]
        return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        """Run the job. A closed output is handled here, because click would exit with 1."""
        try:
            return super().invoke(ctx)
        except BrokenPipeError as error:
            raise OutputClosed from error

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the options of `audit` too: they are what most people look for."""
        super().format_options(ctx, formatter)
        records = [option.get_help_record(ctx) for option in self.commands["audit"].params]
        with formatter.section("Options of audit, and of ingest, replay and detect"):
            formatter.write_dl([record for record in records if record is not None])

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        """Name the job that was probably meant."""
        if args[0] not in self.commands:
            job_names = ", ".join(self.commands)
            raise click.UsageError(
                f"no job {sanitise(args[0])!r}{suggest_nearest(args[0], list(self.commands))}: {job_names}"
            )
        return super().resolve_command(ctx, args)


@click.version_option(VERSION, "--version", message="kafka-transaction-audit %(version)s")
@click.group(
    cls=Jobs,
    options_metavar="",
    subcommand_metavar="[JOB] [OPTIONS] [--spark OPTIONS OF SPARK-SUBMIT]",
    epilog="Everything after --spark goes to spark-submit: --spark --master spark://host:7077 --conf k=v",
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
def cli() -> None:
    """Audit a Kafka cluster or its copied logs: duplicates, zombies, hanging transactions, torn markers.

    The default job is audit. Without --input or --bootstrap-server, it audits the bundled sample.

    Exit codes: 0 passed, 1 findings, 2 wrong usage, 3 could not tell, 4 could not finish.
    """


def _name_settings(values: dict[str, Any]) -> dict[str, Any]:
    """Returns the options that were given. The parameter `gate__severity` sets `gate.severity`."""
    return {
        key.replace("__", "."): value for key, value in values.items() if value not in (None, ())
    }


def _add_job(name: str, description: str, options: Options) -> None:
    """Adds a job whose options override settings."""

    def command(conf: str | None, style: str, wait: float, **values: Any) -> int:
        overrides = _name_settings(values)
        spark = click.get_current_context().obj
        if name in _AUDIT_JOBS:
            config = job.load_config(overrides | {"stage": name}, conf)
            return job.run(config, style, wait, spark, given_options=None if conf else overrides)
        return job.revisit(name, job.load_config(overrides, conf), style, wait, spark)

    for option in reversed(options + PAGE + COMMON):
        command = option(command)
    cli.command(name, help=description)(command)


for _name, _description in _AUDIT_JOBS.items():
    _add_job(_name, _description, READING + CONNECTION + FETCHING + COPY + SELECTION + POLICY)
_add_job("gate", "Judge a finished run again, without reading the logs.", SELECTION + POLICY)
_add_job("report", "Write a run's page, junit.xml and summary.md again.", SELECTION)


def _fetch(conf: str | None, style: str, wait: float, **values: Any) -> int:
    """Copy a running cluster without user data, for a later audit.

    Into an earlier copy, it fetches only what is new. Exit code 3 means that the copy is incomplete.
    """
    config = job.load_config(_name_settings(values), conf)

    from jobs import fetch  # It imports Arrow, which --help should not wait for.

    return fetch.run(config, style, wait)


for _option in reversed(CONNECTION + FETCH_ALONE + FETCHING + JOB):
    _option(_fetch)
cli.command("fetch")(_fetch)


def _ask_blocked(conf: str | None, style: str, **values: Any) -> int:
    """Ask a running cluster who blocks its consumers.

    It names hanging transactions and says whether you may abort them. It only reads, and needs no Spark.

    Exit codes: 0 nothing hangs, 1 something hangs, 2 wrong usage, 3 could not tell, 4 could not connect.
    """
    config = job.load_config(_name_settings(values), conf)
    if config.cluster.bootstrap_server is None:
        raise click.UsageError("blocked needs --bootstrap-server HOST:PORT")

    from jobs import blocked  # It imports Arrow, which --help should not wait for.

    return blocked.run(config, style)


for _option in reversed(BLOCKED):
    _option(_ask_blocked)
cli.command("blocked")(_ask_blocked)


@cli.command("doctor")
@click.option("--input", "inputs", multiple=True, metavar="PATH", help="A copy to check.")
@click.option("--output", metavar="DIR", help="The output to check.  [default: ./audit-output]")
@click.option("--conf", metavar="FILE", help="A file of settings.  [default: conf/audit.yaml]")
def _run_doctor(conf: str | None, **values: Any) -> int:
    """Check the installation, and whether a copy is complete.

    It checks the settings, Java, Python, Spark, JARs, disk space and the lock of the output.
    """
    config = job.load_config({name: value for name, value in values.items() if value}, conf)
    if conf:
        print(f"ok     settings {sanitise(conf)}")
    return doctor.run(config.inputs, config.output)


@cli.command("collect", add_help_option=False, context_settings={"ignore_unknown_options": True})
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def _collect(arguments: tuple[str, ...]) -> int:
    """Copy a broker's log directories without user data."""
    from pipeline import collect

    return collect.main(arguments, f"{PROGRAM} collect")


@cli.command("set-up")
def _set_up() -> None:
    """Make Spark start faster (optional after pip install).

    It also fetches the JARs for Delta's own SQL commands.
    """
    set_up.complete_environment()


@cli.command("explain")
@click.argument("name", nargs=-1)
def _explain(name: tuple[str, ...]) -> int:
    """Explain a detector, a class of findings or an exception.

    For a detector or class, it prints Kafka's promise, the rule, when the same pattern is normal, and what refutes a
    finding. For a client's exception, or a log line that holds one, it says what that means for the records.
    Without a name, it lists all detectors.
    """
    from jobs import explain  # It imports Arrow, which --help should not wait for.

    return explain.run(" ".join(name) or None)


@cli.command("show")
@click.argument("what", nargs=-1)
@click.option(
    "--from",
    "file",
    metavar="FILE",
    help="Look up everything that a log, a ticket or a find-hanging table names; - is standard input.",
)
@_OUTPUT
@click.option("--run-id", metavar="ID", help="The run to ask.  [default: the newest one]")
def _show(what: tuple[str, ...], file: str | None, output: str, run_id: str | None) -> int:
    """Show a finding, or what became of your data.

    For a record (orders-3@1200), it says whether it was committed. For a partition, topic, group, transactional id,
    application or producer id, it says whether it is blocked. A group also gets its inputs, outputs, findings and
    stores. For the first characters of a finding's id, it prints
    the evidence. Without an argument, it lists the findings.
    """
    if what and file:
        raise click.UsageError("show takes either a question or --from FILE, not both")

    from jobs import show  # It imports Arrow, which --help should not wait for.

    question = show.read_pasted(file) if file else " ".join(what)
    return show.run(question, output, show.find_run(output, run_id) if run_id else None)


@cli.command("sql")
@click.argument("question", required=False)
@_OUTPUT
@click.option("--run-id", metavar="ID", help="The run to ask.  [default: the newest completed one]")
def _sql(question: str | None, output: str, run_id: str | None) -> int:
    """Answer a question in SQL from the tables of an audit.

    QUESTION is a query on views such as gold_finding and silver_transaction ("show views" lists them), or the number of
    a ready-made question. Without QUESTION, these are listed.

    Silver views hold one run. The others hold all, so add: where run_id = :run_id
    """
    from jobs import sql

    if question is None:
        print("\n".join(sql.list_questions()))
        return 0
    return sql.run(question, output, run_id, click.get_current_context().obj)


@cli.command("notebooks")
@click.argument("folder", default="notebooks")
def _copy_notebooks(folder: str) -> int:
    """Copy six notebooks for Jupyter into a folder."""
    from jobs import notebooks

    return notebooks.run(folder)


def run(arguments: Sequence[str]) -> int:
    """Runs one command line and returns its exit code."""
    at = arguments.index(SPARK) if SPARK in arguments else len(arguments)
    try:
        spark = tuple(arguments[at + 1 :])
        code = cli.main(list(arguments[:at]), PROGRAM, standalone_mode=False, obj=spark)
        return code if isinstance(code, int) else 0
    except click.ClickException as error:
        message, code = error.format_message(), 2
    except AuditError as error:
        message, code = str(error), error.exit_code
    except OutputClosed:
        raise BrokenPipeError from None
    except (click.Abort, KeyboardInterrupt):
        message, code = "interrupted; run the same command again to continue", 4
    print_message("error", message, arguments)
    return code
