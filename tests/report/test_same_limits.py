"""The summary of a healthy night, which only counts the limits that the night before had too."""

import pytest

from pipeline.model.detector_state import Extent
from pipeline.model.limits import Limit
from tests.report.rendered import list_labels, render_screen
from tests.support import stored_output

LIMITS = (Limit.REMOVED_HISTORY, Limit.LATE_WRITES, Limit.EARLIER_BATCHES, Limit.LOG_ENDS)
EXTENTS = {
    "damaged_log": Extent.WITH_EXCEPTIONS,
    "visibility": Extent.WITH_EXCEPTIONS,
    "content_duplicate": Extent.NOT_ATTEMPTED,
    "streams_state": Extent.NOT_ATTEMPTED,
}
NOTE = "The Kafka user may not describe groups, so the offsets that they are served were not read."


def make_night(count, limits=LIMITS, extents=EXTENTS, **changes):
    night = stored_output.summary(
        not_checked=dict.fromkeys(limits, count), kafka_version="4.3.1", known_defects=[], **changes
    )
    night["coverage"]["fetch_limits"] = [NOTE]
    for code, extent in extents.items():
        night["detector_extents"][code] = extent.value
        night["detectors"][code] = "checked everything except what only the brokers' disks show"
    return night


@pytest.fixture
def show_second_night(tmp_path):
    def show(first=None, with_details=False, **changes):
        first = make_night(20, run_id="r0", **(first or {}))
        output = stored_output.write(tmp_path, stored_output.tables(), first, run_id="r0")
        second = make_night(41, **{"previous_run": "r0", **changes})
        return render_screen(second, output=output, with_details=with_details)

    return show


def test_a_healthy_night_takes_ten_lines_and_its_old_limits_one(show_second_night):
    screen = show_second_night()
    assert screen.count("\n") <= 10
    (line,) = (line for line in screen.splitlines() if line.startswith("Limits"))
    assert line.split()[1] == "9"
    assert not {"Partial", "Not run", "Note", "Defects"} & set(list_labels(screen))


def test_the_same_holds_for_the_topics_of_a_team(show_second_night):
    scope = {"audit_scope": "topics", "scope_topics": ["orders", "payments"]}
    screen = show_second_night(scope, **scope)
    assert screen.count("\n") <= 10
    assert "without the coordinators" in screen


def test_other_topics_are_named(show_second_night):
    first = {"audit_scope": "topics", "scope_topics": ["orders", "payments"]}
    screen = show_second_night(first, audit_scope="topics", scope_topics=["orders"])
    assert {"Topics", "Scope"} <= set(list_labels(screen))


def test_a_new_limit_is_named(show_second_night):
    screen = " ".join(show_second_night(limits=(*LIMITS, Limit.STALE_REPLICAS)).split())
    assert "newer records of 41 partitions" in screen
    assert "older history" not in screen


@pytest.mark.parametrize(
    ("extent", "label"), [(Extent.PART, "Partial"), (Extent.NOT_ATTEMPTED, "Not run")]
)
def test_a_detector_that_checks_less_than_before_is_shown(show_second_night, extent, label):
    screen = show_second_night(extents=EXTENTS | {"zombie_write": extent})
    assert label in list_labels(screen)


def test_a_doubt_is_shown_every_night(show_second_night):
    doubt = {"verdict": "unknown", "exit_code": 3, "could_not_judge": ["orders-1 is damaged"]}
    assert "orders-1 is damaged" in show_second_night(doubt, **doubt)


@pytest.mark.parametrize("changes", [{"with_details": True}, {"previous_run": "expired"}])
def test_the_details_and_a_night_without_its_predecessor_name_the_limits(
    show_second_night, changes
):
    assert "older history" in " ".join(show_second_night(**changes).split())


def test_what_the_kind_of_input_cannot_show_takes_one_line_without_details():
    codes = ("damaged_log", "replica_divergence", "visibility")
    night = make_night(1, extents=dict.fromkeys(codes, Extent.WITH_EXCEPTIONS))
    for code in codes:
        night["detectors"][code] = f"checked everything except the files of {code}"
    assert list_labels(render_screen(night)).count("Partial") == 1
    assert list_labels(render_screen(night, with_details=True)).count("Partial") == len(codes)
