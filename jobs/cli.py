"""The command line. It is checked completely before Spark, or anything else that is slow, is imported."""

from collections.abc import Callable, Sequence
from typing import Any

import click

from jobs import attempts, doctor, set_up
from jobs import run as job
from jobs.failures import find_root_cause
from jobs.help_texts import COMMAND_GROUPS, COMMANDS, FIRST_OPTIONS, PROGRAM_HELP, SPARK_NOTE
from jobs.levels import Level
from jobs.messages import print_message
from jobs.options import (
    ACCEPT,
    BLOCKED,
    COMMON,
    CONNECTION,
    COPY,
    FETCH_ALONE,
    FETCHING,
    INIT,
    JOB,
    MIRROR,
    PAGE,
    POLICY,
    PUBLISH,
    READING,
    SELECTION,
    SETTINGS,
    STORED_OUTPUT,
    TRACE,
    WAIT,
    Decorator,
    Options,
    make_inputs,
    refuse_empty,
)
from pipeline.model.errors import AuditError
from pipeline.model.installation import PROGRAM
from pipeline.model.text import sanitise, suggest_nearest
from pipeline.model.version import VERSION
from pipeline.settings.suppression_text import Terms
from pipeline.storage import mirror_output

SPARK = "--spark"
_LONG_TEXT = 1_000_000
_OUTPUT = click.option(
    "--output",
    default="./audit-output",
    metavar="DIR",
    help="The folder or s3:// address to which the audit wrote its results.",
    show_default=True,
)


class OutputClosed(Exception):
    """The output was closed by its reader, as `... | head -1` does."""


class Job(click.Command):
    """A command that takes its help from `COMMANDS`, and whose options have no empty values."""

    def __init__(self, name: str, **attributes: Any) -> None:
        if text := COMMANDS.get(name):
            attributes |= {
                "help": f"{text.summary}\n\n{text.description}",
                "short_help": text.summary,
            }
        super().__init__(name, **attributes)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        super().format_epilog(ctx, formatter)
        COMMANDS[self.name or ""].write_examples_and_codes(formatter)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            rest = super().parse_args(ctx, list(args))
            for param in self.get_params(ctx):
                value = ctx.params.get(param.name or "")
                refuse_empty(ctx, param, value if isinstance(value, tuple) else (value,))
        except click.UsageError:
            attempts.note_refused_arguments(self.name or "", args)
            raise
        return rest


class Jobs(click.Group):
    """A group whose default command is `audit`."""

    command_class = Job

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Inserts `audit` if no command is named."""
        wants_help = bool(args) and args[0] in ("--help", "-h", "--version")
        if not wants_help and (not args or args[0].startswith("-")):
            args = ["audit", *args]
        return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        """Runs the command. A closed output is handled here, because click would exit with 1."""
        try:
            return super().invoke(ctx)
        except BrokenPipeError as error:
            raise OutputClosed from error

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Lists the commands first, and then the options that a new user needs."""
        self.format_commands(ctx, formatter)
        audit_options = {option.opts[0]: option for option in self.commands["audit"].params}
        sections = {
            "Main options of audit (audit --help lists all of them)": [
                audit_options[flag] for flag in FIRST_OPTIONS
            ],
            "Other options": self.get_params(ctx),
        }
        for title, options in sections.items():
            records = [option.get_help_record(ctx) for option in options]
            with formatter.section(title):
                formatter.write_dl([record for record in records if record is not None])

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, self.commands))
        for title, names in COMMAND_GROUPS.items():
            rows = [
                (name.ljust(width), self.commands[name].get_short_help_str(formatter.width))
                for name in names
            ]
            with formatter.section(title):
                formatter.write_dl(rows)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        PROGRAM_HELP.write_examples_and_codes(formatter)

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Lists the commands in the order of the help."""
        return [name for names in COMMAND_GROUPS.values() for name in names]

    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        """Names the command that was probably meant."""
        if args[0] not in self.commands:
            names = self.list_commands(ctx)
            raise click.UsageError(
                f"there is no command {sanitise(args[0])!r}{suggest_nearest(args[0], names)}. "
                f"The commands are: {', '.join(names)}"
            )
        return super().resolve_command(ctx, args)


@click.version_option(VERSION, "--version", message="kafka-transaction-audit %(version)s")
@click.group(
    cls=Jobs,
    options_metavar="",
    subcommand_metavar="[COMMAND] [OPTIONS] [--spark SPARK_OPTIONS]",
    help=f"{PROGRAM_HELP.summary}\n\n{PROGRAM_HELP.description}",
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
def cli() -> None:
    """Does nothing itself: the commands below do the work."""


def _name_settings(values: dict[str, Any]) -> dict[str, Any]:
    """Returns the options that were given. The parameter `gate__severity` sets `gate.severity`."""
    return {
        key.replace("__", "."): value for key, value in values.items() if value not in (None, ())
    }


def _take_options(options: Options) -> Decorator:
    """Returns one decorator for a group of options. The help lists them in their order."""

    def decorate(command: Callable[..., int]) -> Callable[..., int]:
        for option in reversed(options):
            command = option(command)
        return command

    return decorate


def _add_job(name: str, options: Options) -> None:
    """Adds a command whose options override settings."""

    @cli.command(name, epilog=SPARK_NOTE)
    @_take_options(options + PAGE + COMMON)
    def command(
        conf: str | None, style: str, wait: float, with_details: bool, **values: Any
    ) -> int:
        overrides = _name_settings(values)
        spark = click.get_current_context().obj
        if name in attempts.STEPS:
            config = job.load_config(overrides | {"stage": name}, conf)
            given_options = None if conf else overrides
            return job.run(config, style, wait, spark, given_options, with_details=with_details)
        config = job.load_config(overrides, conf)
        return job.revisit(name, config, style, wait, spark, with_details=with_details)


for _name in attempts.STEPS:
    _add_job(_name, READING + CONNECTION + FETCHING + COPY + SELECTION + POLICY + (PUBLISH,))
_add_job("gate", SELECTION + POLICY)
_add_job("report", SELECTION)


@cli.command("accept")
@_take_options(ACCEPT)
def _accept(
    problems: tuple[str, ...],
    takes_all: bool,
    suppressions: str,
    conf: str | None,
    wait: float,
    **values: Any,
) -> int:
    if bool(problems) == takes_all:
        raise click.UsageError("accept needs either the ids of problems or --all")
    terms = Terms(values.pop("reason"), values.pop("owner"), values.pop("expires"))
    config = job.load_config(_name_settings(values), conf)

    from jobs import accept  # It imports Arrow, which --help should not wait for.

    return accept.run(config, problems, terms, suppressions, wait)


@cli.command("publish")
@click.argument("target", required=False)
@PUBLISH
@STORED_OUTPUT
@click.option("--run-id", metavar="ID", help="The run to publish.  [default: the newest run]")
@SETTINGS
@WAIT
def _publish(target: str | None, conf: str | None, wait: float, **values: Any) -> None:
    if target and values["publish"]:
        raise click.UsageError("publish takes either TARGET or --publish TARGET, not both")
    values["publish"] = target or values["publish"]
    config = job.load_config(_name_settings(values), conf)
    job.publish_stored(config, wait, click.get_current_context().obj)


@cli.command("fetch")
@_take_options(CONNECTION + FETCH_ALONE + FETCHING + JOB)
def _fetch(conf: str | None, style: str, wait: float, **values: Any) -> int:
    config = job.load_config(_name_settings(values), conf)

    from jobs import fetch  # It imports Arrow, which --help should not wait for.

    return fetch.run(config, style, wait, conf)


@cli.command("blocked")
@_take_options(BLOCKED)
def _ask_blocked(conf: str | None, style: str, **values: Any) -> int:
    config = job.load_config(_name_settings(values), conf)
    if config.cluster.bootstrap_server is None:
        raise click.UsageError("blocked needs --bootstrap-server HOST:PORT")

    from jobs import blocked  # It imports Arrow, which --help should not wait for.

    return blocked.run(config, style)


@cli.command("mirror")
@_take_options(MIRROR)
def _compare_mirror(conf: str | None, style: str, wait: float, **values: Any) -> int:
    config = job.load_config(_name_settings(values), conf)

    from jobs import mirror  # It imports Arrow, which --help should not wait for.

    return mirror.run(config, style, wait, click.get_current_context().obj)


@cli.command("init", epilog=SPARK_NOTE)
@_take_options(INIT)
def _draft_settings(conf: str | None, **values: Any) -> int:
    config = job.load_config(_name_settings(values), conf)
    if not config.inputs and config.cluster.bootstrap_server is None:
        raise click.UsageError("init needs --bootstrap-server HOST:PORT or --input PATH")

    from jobs import init  # It imports Spark, which --help should not wait for.

    return init.run(config, click.get_current_context().obj)


@cli.command("doctor", epilog=SPARK_NOTE)
@_take_options(CONNECTION)
@make_inputs("A copy of logs to check. You can repeat this option.")
@click.option(
    "--output", metavar="DIR", help="The output folder to check.  [default: ./audit-output]"
)
@SETTINGS
def _run_doctor(conf: str | None, **values: Any) -> int:
    config = job.load_config(_name_settings(values), conf)
    has_declarations = (
        config.applications or config.gate.records.formats or values["cluster__bootstrap_server"]
    )
    if has_declarations:
        set_up.extend_and_restart(Level.SPARK)
    if conf:
        print(f"ok     settings {sanitise(conf)}")
    codes = {doctor.run(config.inputs, config.output)} - {0}
    if has_declarations:
        from jobs import doctor_declarations  # It imports Spark, which --help should not wait for.

        codes |= doctor_declarations.run(config, click.get_current_context().obj)
    return min(codes, default=0)


@cli.command("collect", add_help_option=False, context_settings={"ignore_unknown_options": True})
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def _collect(arguments: tuple[str, ...]) -> int:
    """Copy a broker's log directories without user data."""
    from pipeline import collect

    return collect.main(arguments, f"{PROGRAM} collect")


@cli.command("set-up")
def _set_up() -> None:
    set_up.complete_environment()


@cli.command("explain")
@click.argument("name", nargs=-1)
def _explain(name: tuple[str, ...]) -> int:
    from jobs import explain  # It imports Arrow, which --help should not wait for.

    return explain.run(" ".join(name) or None)


@cli.command("show")
@click.argument("what", nargs=-1)
@click.option(
    "--from",
    "file",
    metavar="FILE",
    help="Look up everything that this file mentions. It can be a log, a ticket or the table of find-hanging. "
    "Use - for standard input.",
)
@_OUTPUT
@click.option("--run-id", metavar="ID", help="The run to answer from.  [default: the newest run]")
def _show(what: tuple[str, ...], file: str | None, output: str, run_id: str | None) -> int:
    if what and file:
        raise click.UsageError("show takes either a question or --from FILE, not both")

    from jobs import show  # It imports Arrow, which --help should not wait for.
    from pipeline.answers.paste.files import read_text_file

    question = read_text_file(file) if file else " ".join(what)
    if len(question) > _LONG_TEXT:
        print_message("progress", "searching a long text, which can take minutes")
    if mirror_output.is_claimed(output):
        from jobs import mirror

        return mirror.show(question, output, run_id)
    return show.run(question, output, show.find_run(output, run_id) if run_id else None)


@cli.command("trace", epilog=SPARK_NOTE)
@_take_options(TRACE)
def _trace(
    parts: tuple[str, ...],
    finding_id: str | None,
    by: str | None,
    fields: tuple[str, ...],
    run_id: str | None,
    conf: str | None,
    **values: Any,
) -> int:
    if bool(parts) == bool(finding_id):
        raise click.UsageError("trace needs either the id of an event or --finding FINDING_ID")
    if fields and finding_id:
        raise click.UsageError(
            "--field says where to look for an id, so leave it out with --finding"
        )
    config = job.load_config(_name_settings(values), conf)

    from jobs import trace  # It imports Spark, which --help should not wait for.

    spark = click.get_current_context().obj
    return trace.run(
        config,
        parts,
        finding_id=finding_id,
        by=by,
        fields=fields,
        run_id=run_id,
        spark_options=spark,
    )


@cli.command("sql")
@click.argument("question", required=False)
@_OUTPUT
@click.option(
    "--run-id", metavar="ID", help="The run to query.  [default: the newest completed run]"
)
def _sql(question: str | None, output: str, run_id: str | None) -> int:
    from jobs import sql

    if question is None:
        print("\n".join(sql.list_questions()))
        return 0
    if mirror_output.is_claimed(output):
        from jobs import mirror

        return mirror.query(question, output, run_id, click.get_current_context().obj)
    return sql.run(question, output, run_id, click.get_current_context().obj)


@cli.command("notebooks")
@click.argument("folder", default="notebooks")
def _copy_notebooks(folder: str) -> int:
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
        message = error.format_message()
        code = 2
    except AuditError as error:
        message = str(error)
        code = error.exit_code
    except OutputClosed:
        raise BrokenPipeError from None
    except BrokenPipeError:
        raise
    except OSError as error:  # For example, the user may not read the output.
        message = f"the command could not finish: {find_root_cause(error)}"
        code = 4
    except click.Abort, KeyboardInterrupt:
        message = "the command was interrupted. To continue, run the same command again."
        code = 4
    print_message("error", message, arguments)
    return code
