"""The options of the command line, in groups that jobs share."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import click

from pipeline.settings.values import parse_time

Options = tuple[Callable[[Any], Any], ...]


class Time(click.ParamType):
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
        words = "it is empty: leave it out, or set the variable that it stands for"
        raise click.BadParameter(words, ctx, param)


def _join(ctx: click.Context, param: click.Parameter, values: tuple[str, ...]) -> str | None:
    """Joins the patterns of a repeated option. By default, click would keep only the last."""
    refuse_empty(ctx, param, values)
    return ",".join(values) or None


def _require_single(ctx: click.Context, param: click.Parameter, values: tuple[Any, ...]) -> Any:
    """Returns the value of an option that must not be repeated."""
    if len(values) > 1:
        raise click.BadParameter("it was given more than once", ctx, param)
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


READING: Options = (
    click.option(
        "--input",
        "inputs",
        multiple=True,
        metavar="PATH",
        help="A copied log directory, partition, file, archive or s3:// address. Can be repeated.",
    ),
    click.option(
        "--state-dir",
        "state_dirs",
        multiple=True,
        metavar="PATH",
        help="A folder with state directories of Kafka Streams, to check their stores. Can be repeated.",
    ),
    click.option(
        "--as-of",
        "as_of_ms",
        type=Time(),
        help="Judge the cluster as of this time, if it is before the end of the logs.",
    ),
    click.option(
        "--copy-started",
        "copy_started_ms",
        type=Time(),
        help="When the copy of running brokers began.",
    ),
    click.option(
        "--kafka-version",
        metavar="V",
        help="The brokers' version. Defects that it has fixed are not suggested as causes.",
    ),
    click.option(
        "--read-all",
        is_flag=True,
        default=None,
        help="Also read segments that have not changed since an earlier run.",
    ),
    click.option("--cluster-id", metavar="ID", help="Cluster of an input without meta.properties."),
    click.option(
        "--keep-runs",
        type=int,
        metavar="N",
        help="How many runs stay in the output.  [default: 30]",
    ),
)

CONNECTION: Options = (
    click.option(
        "--bootstrap-server",
        "cluster__bootstrap_server",
        metavar="HOST:PORT",
        help="Brokers of a running cluster, separated by commas.",
    ),
    click.option(
        "--command-config",
        "cluster__command_config",
        metavar="FILE",
        help="The client.properties that Kafka's own tools take.",
    ),
    click.option(
        "--map-address",
        "cluster__map_address",
        multiple=True,
        metavar="ADVERTISED=REACHABLE",
        help="Reach a broker at another address, as in kafka-1:9092=localhost:19092. Can be repeated.",
    ),
)

FETCHING: Options = (
    click.option(
        "--max-bytes-per-second",
        "cluster__max_bytes_per_second",
        metavar="N",
        help="Fetch no faster than this, such as 50M.",
    ),
    *(
        click.option(
            f"--{name}",
            f"cluster__{name.replace('-', '_')}",
            is_flag=True,
            default=None,
            help=words,
        )
        for name, words in (
            ("payloads", "Store the keys, values and headers of records too."),
            ("tiered-storage", "Also fetch what is only in tiered storage."),
            ("all-replicas", "Also fetch the followers that are in sync, to compare them."),
        )
    ),
)

COPY: Options = (
    click.option(
        "--copy",
        "cluster__copy_folder",
        metavar="DIR",
        help="Where to keep what was fetched.  [default: the folder fetched in the output]",
    ),
)

FETCH_ALONE: Options = (
    click.option(
        "--output",
        required=True,
        metavar="COPY",
        help="An empty folder or s3:// address, or an earlier fetch.",
    ),
    _make_filter("--topics", "topics", "Fetch only these user topics, separated by commas."),
    _make_filter(
        "--since",
        "since_ms",
        "Leave out older records of user topics, except those from an open transaction on.",
        type=Time(),
    ),
)

SELECTION: Options = (
    _make_filter("--topics", "topics", "Audit only these user topics, separated by commas."),
    _make_filter("--transactional-id", "transactional_id", "Show and judge only these ids."),
    _make_filter("--group", "group", "Show and judge only these groups."),
    _make_filter(
        "--producer-id", "producer_id", "Show and judge only this producer.", type=int, metavar="N"
    ),
    _make_filter(
        "--since",
        "since_ms",
        "Show and judge only what ends at or after this time, such as 2026-11-26T02:10:00Z.",
        type=Time(),
    ),
    _make_filter(
        "--until", "until_ms", "Show and judge only what begins before this time.", type=Time()
    ),
)

POLICY: Options = (
    click.option(
        "--fail-on",
        "gate__severity",
        type=click.Choice(["critical", "major", "minor", "info"], case_sensitive=False),
        help="Fail on findings of this severity or worse.  [default: major]",
    ),
    click.option(
        "--certainty",
        "gate__certainty",
        type=click.Choice(
            ["proven", "proven_if_complete", "consistent_with", "suspicion"], case_sensitive=False
        ),
        help="Fail only on findings that are at least this certain.  [default: proven]",
    ),
    click.option(
        "--suppressions",
        metavar="FILE",
        help="A file of accepted findings.  [default: the file that the settings name, conf/suppressions.yaml]",
    ),
    click.option(
        "--data-docs",
        "gate__data_docs",
        is_flag=True,
        default=None,
        help="Also write the Data Docs of Great Expectations.",
    ),
)

PAGE: Options = (
    click.option(
        "--html-assets",
        "report__html_assets",
        type=click.Choice(["inline", "dir"], case_sensitive=False),
        help="Put style and script into the page, or into files beside it.  [default: inline]",
    ),
)

_NOW = click.option("--now", "now_ms", type=Time(), help="Use this time instead of the clock.")

RUN: Options = (
    click.option(
        "--output",
        metavar="DIR",
        help="Folder or s3://BUCKET/FOLDER for tables and files.  [default: ./audit-output]",
    ),
    _NOW,
    click.option(
        "--run-id",
        metavar="ID",
        help="Name of the run. An audit replaces a run of that name, and a step continues it.",
    ),
)

_SETTINGS_AND_FORMAT: Options = (
    click.option("--conf", metavar="FILE", help="A file of settings.  [default: conf/audit.yaml]"),
    click.option(
        "--format",
        "style",
        type=click.Choice(["text", "json"], case_sensitive=False),
        default="text",
        help="The format of the printed result.",
    ),
)

JOB: Options = (
    *_SETTINGS_AND_FORMAT,
    click.option(
        "--wait",
        type=click.FloatRange(min=0),
        default=0.0,
        metavar="SECONDS",
        help="Wait this long if another run uses the output.",
    ),
)

COMMON = RUN + JOB

BLOCKED: Options = (
    *CONNECTION,
    _make_filter("--topics", "topics", "Ask only about these topics, separated by commas."),
    click.option(
        "--read-markers",
        "cluster__read_markers",
        is_flag=True,
        default=None,
        help="Also fetch the batches around each hang, to prove whether its records were committed. Payloads "
        "cross the network, but are not decoded or stored.",
    ),
    *_SETTINGS_AND_FORMAT,
    _NOW,
)
