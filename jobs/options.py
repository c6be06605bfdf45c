"""The options of the command line, in groups that commands share."""

from collections.abc import Callable
from typing import Any

import click

from pipeline.settings.values import parse_time

Decorator = Callable[[Callable[..., int]], Callable[..., int]]
Options = tuple[Callable[[Any], Any], ...]


class Time(click.ParamType):  # type: ignore[type-arg]  # Older releases of click take no type arguments.
    """A point in time with an offset or Z, as milliseconds."""

    name = "time"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        try:
            return value if isinstance(value, int) else parse_time(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


def refuse_empty(ctx: click.Context, param: click.Parameter, values: tuple[Any, ...]) -> None:
    """Refuse an empty value: an unset shell variable would silently mean another file, or no selection."""
    if any(isinstance(value, str) and not value.strip() for value in values):
        words = "the value is empty. If it comes from a shell variable, set that variable. Otherwise leave it out."
        raise click.BadParameter(words, ctx, param)


def _join(ctx: click.Context, param: click.Parameter, values: tuple[str, ...]) -> str | None:
    """Joins the patterns of a repeated option. By default, click would keep only the last."""
    refuse_empty(ctx, param, values)
    return ",".join(values) or None


def _require_single(ctx: click.Context, param: click.Parameter, values: tuple[Any, ...]) -> Any:
    """Returns the value of an option that must not be repeated."""
    if len(values) > 1:
        raise click.BadParameter(
            "it was given more than once, but it takes only one value.", ctx, param
        )
    return values[0] if values else None


def _make_filter(flag: str, setting: str, description: str, **attributes: Any) -> Any:
    """Returns an option of the selection. Unless it has a type, it takes glob patterns."""
    if "type" in attributes:
        attributes["callback"] = _require_single
    else:
        attributes |= {"callback": _join, "metavar": "GLOB"}
    return click.option(
        flag, f"selection__{setting}", multiple=True, help=description, **attributes
    )


def _make_switch(flag: str, setting: str, description: str) -> Any:
    """Returns a flag that leaves its setting as it is unless it is given."""
    return click.option(flag, setting, is_flag=True, default=None, help=description)


def make_inputs(description: str) -> Decorator:
    """Returns the option `--input`."""
    return click.option("--input", "inputs", multiple=True, metavar="PATH", help=description)


_KEEP_RUNS = click.option(
    "--keep-runs",
    type=int,
    metavar="N",
    help="How many runs to keep in the output. Older runs are removed.  [default: 30]",
)

_SCOPE = click.option(
    "--scope",
    "audit_scope",
    type=click.Choice(["cluster", "topics"], case_sensitive=False),
    help="With topics, check only the topics of --topics or of the declared applications. That needs no "
    "permission on Kafka's internal topics.  [default: cluster]",
)

READING: Options = (
    make_inputs(
        "The logs to audit: a copy of a broker's log directory, a partition, a single file, an archive or an "
        "s3:// address. You can repeat this option."
    ),
    click.option(
        "--state-dir",
        "state_dirs",
        multiple=True,
        metavar="PATH",
        help="A folder with state directories of Kafka Streams. The audit checks their stores against the "
        "changelog topics. You can repeat this option.",
    ),
    click.option(
        "--as-of",
        "as_of_ms",
        type=Time(),
        help="Check the cluster as it was at this time, if that is before the end of the logs.",
    ),
    click.option(
        "--copy-started",
        "copy_started_ms",
        type=Time(),
        help="The time at which you began to copy the logs, if the brokers were running.",
    ),
    click.option(
        "--kafka-version",
        metavar="VERSION",
        help="The Kafka version of the brokers. The audit then does not suggest bugs that this version has fixed "
        "as possible causes, and the reports list those that it may still have.",
    ),
    _make_switch(
        "--incremental",
        "incremental",
        "Continue where the previous run in this output ended. Only what is new is read, checked and stored.",
    ),
    _make_switch(
        "--read-all",
        "read_all",
        "With --incremental, read all segments again. Other audits always read every byte of their copy. "
        "With --bootstrap-server, also fetch the user partitions that have transactions again.",
    ),
    click.option(
        "--cluster-id",
        metavar="ID",
        help="The id of the cluster, if the input has no meta.properties.",
    ),
    _KEEP_RUNS,
    _SCOPE,
)

CONNECTION: Options = (
    click.option(
        "--bootstrap-server",
        "cluster__bootstrap_server",
        metavar="HOST:PORT",
        help="The address of a running cluster. Separate several brokers with commas.",
    ),
    click.option(
        "--command-config",
        "cluster__command_config",
        metavar="FILE",
        help="A client.properties file with the TLS and SASL settings, as for Kafka's own tools.",
    ),
    click.option(
        "--map-address",
        "cluster__map_address",
        multiple=True,
        metavar="ADVERTISED=REACHABLE",
        help="Connect to a broker at a different address than it advertises, for example "
        "kafka-1:9092=localhost:19092. You can repeat this option.",
    ),
)

_RATE = click.option(
    "--max-bytes-per-second",
    "cluster__max_bytes_per_second",
    metavar="N",
    help="Fetch at most this many bytes per second, for example 50M.",
)

FETCHING: Options = (
    _RATE,
    _make_switch(
        "--payloads", "cluster__payloads", "Also store the keys, values and headers of the records."
    ),
    _make_switch(
        "--tiered-storage",
        "cluster__tiered_storage",
        "Also fetch the records that are only in tiered storage.",
    ),
    _make_switch(
        "--all-replicas",
        "cluster__all_replicas",
        "Also fetch from in-sync followers, so that the audit can compare the replicas.",
    ),
)

COPY: Options = (
    click.option(
        "--copy",
        "cluster__copy_folder",
        metavar="DIR",
        help="The folder in which to keep the logs that are fetched.  [default: fetched, inside the output]",
    ),
)

FETCH_ALONE: Options = (
    click.option(
        "--output",
        required=True,
        metavar="COPY",
        help="Where to store the copy: an empty folder or s3:// address, or a copy from an earlier fetch.",
    ),
    _SCOPE,
    _make_filter(
        "--topics",
        "topics",
        "Fetch only the user topics that match these patterns. Separate patterns with commas.",
    ),
    _make_filter(
        "--since",
        "since_ms",
        "Leave out the records of user topics before this time. An open transaction and the records after it "
        "are always fetched.",
        type=Time(),
    ),
)

SELECTION: Options = (
    _make_filter(
        "--topics",
        "topics",
        "Audit only the user topics that match these patterns. Separate patterns with commas.",
    ),
    _make_filter(
        "--transactional-id",
        "transactional_id",
        "Limit the findings and the verdict to the transactional ids that match these patterns.",
    ),
    _make_filter(
        "--group",
        "group",
        "Limit the findings and the verdict to the consumer groups that match these patterns.",
    ),
    _make_filter(
        "--producer-id",
        "producer_id",
        "Limit the findings and the verdict to this producer id.",
        type=int,
        metavar="N",
    ),
    _make_filter(
        "--since",
        "since_ms",
        "Limit the findings and the verdict to what ends at or after this time. Write times with Z or an offset, "
        "for example 2026-11-26T02:10:00Z.",
        type=Time(),
    ),
    _make_filter(
        "--until",
        "until_ms",
        "Limit the findings and the verdict to what begins before this time.",
        type=Time(),
    ),
)

_THRESHOLDS: Options = (
    click.option(
        "--fail-on",
        "gate__severity",
        type=click.Choice(["critical", "major", "minor", "info"], case_sensitive=False),
        help="The lowest severity at which a finding fails the run.  [default: major]",
    ),
    click.option(
        "--certainty",
        "gate__certainty",
        type=click.Choice(
            ["proven", "proven_if_complete", "consistent_with", "suspicion"], case_sensitive=False
        ),
        help="The lowest certainty at which a finding fails the run.  [default: proven]",
    ),
    click.option(
        "--suppressions",
        metavar="FILE",
        help="A file that lists the findings that you accept. They do not fail the run.  "
        "[default: the file that the setting suppressions names; without --conf, conf/suppressions.yaml]",
    ),
)

POLICY: Options = (
    *_THRESHOLDS,
    _make_switch(
        "--data-docs",
        "gate__data_docs",
        "Also write the results of the checks as Data Docs, the HTML pages of Great Expectations.",
    ),
)

PAGE: Options = (
    click.option(
        "--html-assets",
        "report__html_assets",
        type=click.Choice(["inline", "dir"], case_sensitive=False),
        help="Where the style sheet and the script of report.html go: into the page (inline), or into files "
        "beside it (dir).  [default: inline]",
    ),
    click.option(
        "--details",
        "with_details",
        is_flag=True,
        help="Also print the advice for each problem, counts, timings and the detectors that did not run.",
    ),
)

PUBLISH = click.option(
    "--publish",
    metavar="TARGET",
    help="Merge the run into the Delta tables finding, affected_range, run and metric. TARGET is a schema of "
    "Spark's catalog, or a folder if it contains a /.",
)

STORED_OUTPUT = click.option(
    "--output", metavar="DIR", help="The output that holds the run.  [default: ./audit-output]"
)
_NOW = click.option("--now", "now_ms", type=Time(), help="Use this time as the current time.")

RUN: Options = (
    click.option(
        "--output",
        metavar="DIR",
        help="The folder or s3://BUCKET/FOLDER for the reports and tables.  [default: ./audit-output]",
    ),
    _NOW,
    click.option(
        "--run-id",
        metavar="ID",
        help="The name of the run. An audit replaces a run with this name, replay and detect continue it, and gate "
        "and report read it.",
    ),
)

SETTINGS = click.option(
    "--conf",
    metavar="FILE",
    help="A YAML file with settings.  [default: the audit's own conf/audit.yaml]",
)

_SETTINGS_AND_FORMAT: Options = (
    SETTINGS,
    click.option(
        "--format",
        "style",
        type=click.Choice(["text", "json"], case_sensitive=False),
        default="text",
        help="Print the result as text for people, or as JSON for programs.  [default: text]",
    ),
)

WAIT = click.option(
    "--wait",
    type=click.FloatRange(min=0),
    default=0.0,
    metavar="SECONDS",
    help="If another run is using the output, wait at most this long for it to finish.",
)

JOB: Options = (*_SETTINGS_AND_FORMAT, WAIT)

COMMON = RUN + JOB

ACCEPT: Options = (
    click.argument("problems", nargs=-1, metavar="[PROBLEM]..."),
    click.option(
        "--all",
        "takes_all",
        is_flag=True,
        help="Accept each problem that fails the run, unless it still blocks consumers or puts records at risk.",
    ),
    click.option("--reason", required=True, metavar="TEXT", help="Why you accept the problems."),
    click.option("--owner", required=True, metavar="NAME", help="Who is responsible for them."),
    click.option(
        "--expires",
        required=True,
        metavar="DATE",
        help="The last day on which they are accepted, in UTC.",
    ),
    click.option(
        "--suppressions",
        required=True,
        metavar="FILE",
        help="The file of suppressions that your audits use. It is created if it is missing.",
    ),
    STORED_OUTPUT,
    click.option(
        "--run-id", metavar="ID", help="The run that has the problems.  [default: the newest run]"
    ),
    _NOW,
    SETTINGS,
    WAIT,
)

BLOCKED: Options = (
    *CONNECTION,
    _SCOPE,
    _make_filter(
        "--topics",
        "topics",
        "Check only the topics that match these patterns. Separate patterns with commas.",
    ),
    _make_switch(
        "--read-markers",
        "cluster__read_markers",
        "Also fetch the batches around each hanging transaction, to prove whether its records were "
        "committed. The payloads cross the network, but they are not decoded or stored.",
    ),
    *_SETTINGS_AND_FORMAT,
    _NOW,
)


TARGET: Options = (
    click.option(
        "--target-bootstrap-server",
        "mirror__target_bootstrap_server",
        metavar="HOST:PORT",
        help="The address of the cluster to which the mirror writes.",
    ),
    click.option(
        "--target-command-config",
        "mirror__target_command_config",
        metavar="FILE",
        help="The client.properties file for the target.",
    ),
    click.option(
        "--target-map-address",
        "mirror__target_map_address",
        multiple=True,
        metavar="ADVERTISED=REACHABLE",
        help="Like --map-address, for the target.",
    ),
    click.option(
        "--target-input",
        "mirror__target_inputs",
        multiple=True,
        metavar="PATH",
        help="A copy of the target with payloads, instead of a running cluster.",
    ),
    click.option(
        "--target-prefix",
        "mirror__target_prefix",
        metavar="TEXT",
        help="What the mirror puts before the name of each topic, including the dot. Without it, the command "
        "recognises MirrorMaker's default names and equal names.",
    ),
    _make_switch(
        "--equal-names",
        "mirror__equal_names",
        "Compare only topics that have the same name on both sides.",
    ),
    _make_switch(
        "--exactly-once",
        "mirror__exactly_once",
        "The mirror is meant to copy each record once, so repeated records fail the run.",
    ),
    click.option(
        "--max-delay",
        "mirror__max_delay",
        metavar="TIME",
        help="How long a record may wait before the mirror counts as stopped.  [default: 15min]",
    ),
)

MIRROR: Options = (
    *CONNECTION,
    make_inputs("A copy of the source with payloads, instead of a running cluster."),
    *TARGET,
    _make_filter(
        "--topics",
        "topics",
        "Compare only the topics of the source that match these patterns. A topic that you name in full must have a "
        "mirror.",
    ),
    _make_filter("--group", "group", "Check only the consumer groups that match these patterns."),
    _make_filter(
        "--since",
        "since_ms",
        "Read two running clusters only from this time on, and further back where a partition or a group needs "
        "that. Compacted topics and copies, also those of --payloads, are always read in full.",
        type=Time(),
    ),
    _make_switch(
        "--payloads",
        "cluster__payloads",
        "Keep copies of both sides in the output, with keys and values. The next run fetches only what is new, and "
        "can use the copy if the source is down.",
    ),
    _make_switch(
        "--tiered-storage",
        "cluster__tiered_storage",
        "Also compare the records that are only in tiered storage.",
    ),
    _RATE,
    *_THRESHOLDS,
    click.option(
        "--output",
        metavar="DIR",
        help="The folder or s3://BUCKET/FOLDER for the results. If it holds audits, they go into its folder mirror.  "
        "[default: ./audit-output/mirror]",
    ),
    click.option(
        "--run-id", metavar="ID", help="The name of the run. It replaces a run with this name."
    ),
    _KEEP_RUNS,
    _NOW,
    *JOB,
)

INIT: Options = (
    *CONNECTION,
    make_inputs("A copy of the logs with payloads, instead of a running cluster."),
    _make_filter(
        "--topics",
        "topics",
        "Read only the topics that match these patterns. Name inputs and outputs.",
    ),
    _make_filter(
        "--group", "group", "Draft only for the consumer groups that match these patterns."
    ),
    _SCOPE,
    _RATE,
    SETTINGS,
)

TRACE: Options = (
    click.argument("parts", nargs=-1, metavar="[ID]..."),
    click.option(
        "--finding",
        "finding_id",
        metavar="FINDING_ID",
        help="Print the ids of this finding's records, instead of following one id.",
    ),
    click.option(
        "--field",
        "fields",
        multiple=True,
        metavar="NAME",
        help="Also look for ID in this column of tables and files, and in this field of records, such as order_id "
        "or header.order-id. You can repeat this option.",
    ),
    click.option(
        "--by",
        metavar="PART",
        help="Where the id is in a topic for which no declaration says so, such as value.order_id.  [default: key]",
    ),
    STORED_OUTPUT,
    click.option(
        "--run-id", metavar="ID", help="The run to answer from.  [default: the newest run]"
    ),
    make_inputs(
        "A copy of the logs with payloads.  [default: the copy or the cluster that was audited]"
    ),
    *CONNECTION,
    SETTINGS,
)
