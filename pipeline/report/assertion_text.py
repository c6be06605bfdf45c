"""The message of a failed `assert_passed` when rules decided the verdict: the rules, and how to read their records."""

from collections.abc import Iterator, Mapping
from typing import Any

from pipeline.model.advice import ANY_CLUSTER, REMOVE_GROUP_ID, format_option
from pipeline.model.grouping import group_rows
from pipeline.model.summary import Check, Summary
from pipeline.model.text import format_count, plural, sanitise
from pipeline.report import run_text
from pipeline.report.advice import format_question
from pipeline.report.words import MAX_NAMED, shorten
from pipeline.settings.sections import Cluster

Place = Mapping[str, Any]


def describe_rules(summary: Summary, output: str, cluster: Cluster | None) -> list[str]:
    """Returns the lines of the message, or none if no rule has the outcome of the run.

    `cluster` is the running cluster that was audited, if it is known.
    """
    if not run_text.select_rules(summary, summary["verdict"]):
        return []
    unmet = run_text.select_rules(summary, "failed", "unknown")
    by_evidence = group_rows(unmet, lambda check: (check["outcome"], *check["evidence"]))
    lines = []
    has_read_commands = False
    for checks in by_evidence.values():
        check, names = checks[0], ", ".join(check["name"] for check in checks)
        answer, *examples = check["evidence"] or [check["promise"]]
        lines += [
            f"{check['outcome'].upper()}: {answer}",
            f"  {plural(len(checks), 'Rule')}: {names}",
        ]
        lines += [f"  - {example}" for example in examples[:MAX_NAMED]]
        if examples[MAX_NAMED:]:
            lines.append(
                f"  More examples: {format_question(check['name'], output, summary['run_id'])}"
            )
        for place in _list_first_places(summary, check):
            name = f"{place['topic']}-{place['partition']}@{place['offset']}"
            lines.append(f"  To read {name} while the broker is still running:")
            lines.append(f"    {_format_read_command(place, cluster)}")
            has_read_commands = True
    if has_read_commands and cluster and cluster.command_config:
        lines.append(f"  {REMOVE_GROUP_ID}")
    return list(map(sanitise, [*lines, *_list_other_reasons(summary)]))


def _list_first_places(summary: Summary, check: Check) -> Iterator[Place]:
    """Yields the records of the first example of each kind of offence. A lost record is in the rule's input."""
    offences = summary.get("records", {}).get("comparisons", {}).get(check["name"], {})
    kinds = [offence for kind, offence in offences.items() if kind != "undecoded"]
    places = {
        (place["topic"], place["partition"], place["offset"]): place
        for offence in (*kinds, *offences.get("undecoded", {}).values())
        for example in offence["examples"][:1]
        for place in filter(None, (example["other"], example["place"]))
    }
    yield from places.values()


def _format_read_command(place: Place, cluster: Cluster | None) -> str:
    options = [ANY_CLUSTER]
    if cluster and cluster.bootstrap_server:
        options = [format_option("--bootstrap-server", cluster.bootstrap_server)]
        if cluster.command_config:
            options.append(format_option("--consumer.config", cluster.command_config))
    return (
        f"kafka-console-consumer.sh {' '.join(options)} {format_option('--topic', place['topic'])} "
        f"--partition {place['partition']} --offset {place['offset']} --max-messages 1 --property print.key=true"
    )


def _list_other_reasons(summary: Summary) -> Iterator[str]:
    """Yields what would keep the run from passing even if the rules passed."""
    if count := summary["gate"]["failing"]:
        yield f"The run also fails because of {format_count(count, 'finding')}. See the report."
    yield from run_text.describe_unmet_checks(summary)
    for reason in shorten(summary["could_not_judge"], MAX_NAMED, "the report"):
        yield f"Not checked: {reason}"
