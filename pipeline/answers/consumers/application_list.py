"""Prints the applications of a run as a list, for `show` without a question and for `show applications`."""

from collections.abc import Callable, Sequence

from rich.console import Console

from pipeline.report.applications.view import ApplicationView, Flow, format_total
from pipeline.report.screen import COLOURS, print_line, print_whole
from pipeline.report.words import join_some

MAX_LISTED = 10


def print_applications(
    target: Console,
    views: Sequence[ApplicationView],
    ask: Callable[[str], str],
    command_for_all: str | None,
) -> None:
    """Prints all views, or only the first ones if there is a command that lists all."""
    jobs = " or Spark job" if any(view.is_spark_job for view in views) else ""
    producers = " or producer" if any(view.is_producer for view in views) else ""
    kinds = f"consumer group{jobs}{producers}"
    print_line(target, f"Applications, one for each {kinds}: {len(views):,}", "bold")
    for view in views[:MAX_LISTED] if command_for_all else views:
        heading = f"{view.group_id}: {view.state_text}"
        print_line(target, heading, COLOURS.get(view.state, ""), "  ")
        flows = [*_describe("It read", view.inputs), *_describe("It wrote", view.outputs)]
        flows += map(view.describe_output, view.deliveries)
        print_line(target, " ".join(flows), prefix="    ")
    if command_for_all and views[MAX_LISTED:]:
        print_line(target, f"To see the other {len(views) - MAX_LISTED:,} too:")
        print_whole(target, f"  {command_for_all}")
    print_line(target, "To see the details of an application, ask for its name:")
    print_whole(target, f"  {ask(views[0].group_id)}")


def _describe(verb: str, flows: Sequence[Flow]) -> list[str]:
    flows = [flow for flow in flows if not flow.is_only_declared]
    topics = join_some([flow.topic for flow in flows])
    return [f"{verb} {topics} ({format_total(flows)})."] if flows else []
