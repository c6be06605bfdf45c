"""Prints the view of an application, for `show GROUP`."""

from collections.abc import Callable, Iterable, Sequence

from rich.console import Console

from pipeline.gold.registry.detectors import get_class
from pipeline.model.finding import INFO, PROVEN, Finding
from pipeline.model.text import sanitise
from pipeline.report.applications.declaration import print_declaration
from pipeline.report.applications.deliveries import Delivery
from pipeline.report.applications.picture import Box, list_boxes
from pipeline.report.applications.view import ApplicationView
from pipeline.report.examples import format_reference
from pipeline.report.finding_text import print_list_entry, print_names, print_suppression_of_skips
from pipeline.report.range_text import list_first_ranges
from pipeline.report.screen import COLOURS, print_labelled, print_line, print_whole
from pipeline.report.words import COMMAND, Line, join_some, mention_rest
from schemas.gold import CURRENT

MAX_TOPICS, MAX_STORES, MAX_FINDINGS = 20, 20, 3
"""Of the findings, so many get their advice. The others are only named."""
_INDENT = " " * 10
DescribeGrowth = Callable[[Finding], Iterable[Line]]


def print_view(
    target: Console,
    view: ApplicationView,
    ask: Callable[[str], str],
    describe_growth: DescribeGrowth = lambda _: (),
) -> None:
    """Prints the picture, the findings, the stores and what was not checked. `ask` makes a command for `show`."""
    heading = f"Application {view.group_id}: {view.state_text}"
    print_line(target, heading, f"bold {COLOURS.get(view.state, '')}")
    _print_picture(target, view)
    if period := view.describe_period():
        print_labelled(target, [("Times", period)])
    print_labelled(target, [("Counts", note) for note in view.notes])
    for delivery in view.deliveries:
        print_labelled(target, [("Delivery", view.describe_output(delivery))])
        _print_runs(target, delivery)
    for number, (level, text) in enumerate(view.history):
        print_line(target, text, COLOURS.get(level, ""), f"{'' if number else 'History':10}- ")
    print_labelled(target, [("Result", f"{view.describe_state()} {view.caveat}")])
    _print_findings(target, view.findings, describe_growth)
    if view.topic_findings:
        names = join_some(list(map(format_reference, view.topic_findings)), "; ")
        print_labelled(
            target, [("Topics", f"These findings are about the topics that it uses: {names}")]
        )
    for store in view.stores[:MAX_STORES]:
        print_labelled(target, [("Store", store.name)])
        for level, text in store.remarks:
            print_line(target, text, COLOURS.get(level, ""), f"{_INDENT}- ")
    for line in mention_rest(len(view.stores) - MAX_STORES, "silver.changelog"):
        print_labelled(target, [("Store", line)])
    print_labelled(target, [("Unchecked", text) for text in view.unchecked])
    own = view.faults if view.blockers else view.findings
    for finding in [*view.blockers[:1], *own[:MAX_FINDINGS]] or view.topic_findings[:1]:
        print_labelled(target, [(COMMAND, ask(finding.finding_id[:12]))])
    print_declaration(target, view.declaration)


def _print_runs(target: Console, delivery: Delivery) -> None:
    """Prints the runs as a table if there is room, and otherwise as sentences."""
    rows = delivery.tabulate()
    widths = [max(map(len, column)) for column in zip(*rows)]
    for row in rows:
        line = "  ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])])
        if len(_INDENT + line) <= target.width:
            print_whole(target, _INDENT + line)
        elif row is not rows[0]:
            counts = ", ".join(map(" ".join, zip(row[1:], rows[0][1:])))
            print_line(target, f"{row[0]}: {counts}", prefix=f"{_INDENT}- ")
    print_line(target, delivery.explain(), prefix=_INDENT)


def _print_picture(target: Console, view: ApplicationView) -> None:
    inputs = list_boxes(view.inputs, "input unknown", MAX_TOPICS)
    outputs = list_boxes(view.outputs, view.missing_output_text, MAX_TOPICS)
    _print_boxes(target, "  +--< ", inputs)
    print_whole(target, "  v")
    print_line(target, f"[ {view.group_id} ] {view.describe_commits()}", "bold")
    print_whole(target, "  |")
    _print_boxes(target, "  +--> ", outputs)


def _print_boxes(target: Console, arrow: str, boxes: Sequence[Box]) -> None:
    name_width = max(len(sanitise(box.name)) for box in boxes)
    for box in boxes:
        _print_box(target, arrow, box, name_width)


def _print_box(target: Console, arrow: str, box: Box, name_width: int) -> None:
    """Puts the counts beside the name if there is room, and otherwise below it."""
    style = "" if box.is_certain else "yellow"
    counts = f"{box.records} ({box.details})" if box.details else box.records
    line = f"{arrow}{sanitise(box.name):{name_width}}  {counts}" if box.name else arrow + counts
    if len(line) <= target.width:
        print_whole(target, line, style)
    else:
        print_whole(target, arrow + box.name, style)
        print_line(target, counts, style, "  |      ")


def _print_findings(
    target: Console, findings: Sequence[Finding], describe_growth: DescribeGrowth
) -> None:
    advice_above = None
    for finding in findings[:MAX_FINDINGS]:
        print_list_entry(target, finding, advice_above=advice_above)
        ranges = list_first_ranges(finding.ranges, is_proven=finding.certainty == PROVEN)
        print_labelled(target, [("Records", line) for line in ranges])
        print_labelled(target, describe_growth(finding))
        advice_above = finding.advice
    if others := findings[MAX_FINDINGS:]:
        print_names(target, "Its other findings:", others)
    skipping_groups = {
        finding.group_id
        for finding in findings
        if finding.group_id
        and finding.status in CURRENT
        and finding.severity != INFO
        and get_class(finding).shows_unread_input
    }
    for group_id in skipping_groups:
        print_suppression_of_skips(target, group_id)
