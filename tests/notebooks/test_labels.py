"""Measures the texts of the five pictures in Chromium."""

from itertools import combinations, pairwise

import pytest

from kafka_transaction_audit.pictures import (
    coordinator,
    group,
    partition,
    producer,
    style,
    transactional_id,
)
from kafka_transaction_audit.pictures.label_texts import format_label
from kafka_transaction_audit.pictures.rows import (
    CoordinatorRows,
    GroupRows,
    Mark,
    PartitionRows,
    ProducerRows,
)
from schemas.codes import OFFSETS_TOPIC
from tests.notebooks.test_drawing import batch, commit_marker, make_id_rows
from tests.support.browser import open_browser

pytestmark = pytest.mark.slow

HANG = format_label("hanging_transaction", "epoch_mismatch", False)
ZOMBIE = format_label("zombie_write", "epoch_regressed", True)
MEASURE = """
const measure = element => ({text: element.textContent, ...element.getBoundingClientRect().toJSON()});
const panels = [...document.querySelectorAll('.nsewdrag')].map(measure);
const isShown = box => panels.some(
    panel => box.right > panel.left && box.left < panel.right && box.bottom > panel.top && box.top < panel.bottom);
const list = selector => [...document.querySelectorAll(selector)].map(measure).filter(box => box.width);
return [
    measure(document.querySelector('.main-svg')),
    list('.annotation-text, .xtick text, .ytick text, .legendtext, .gtitle')
        .concat(list('.textpoint text').filter(isShown)),
];
"""


DRAW = """
const [figure, width] = [JSON.parse(arguments[0]), arguments[1]];
return Plotly.newPlot('picture', figure.data, {...figure.layout, width}).then(() => null);
"""


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    """It has loaded Plotly, which takes seconds."""
    page = tmp_path_factory.mktemp("labels") / "picture.html"
    style.draw_nothing("").write_html(page, div_id="picture")
    with open_browser() as opened:
        opened.get(page.as_uri())
        yield opened


def open_figure(browser, figure, width=1100):
    browser.execute_script(DRAW, figure.to_json(), width)


def list_collisions(browser):
    """Returns the texts that leave the picture, and the pairs that share more than the edges of their lines."""
    whole, boxes = browser.execute_script(MEASURE)
    cut = [
        box["text"] for box in boxes if box["left"] < whole["left"] or box["right"] > whole["right"]
    ]
    return cut + [
        (first["text"], second["text"])
        for first, second in combinations(boxes, 2)
        if min(first["right"], second["right"]) - max(first["left"], second["left"]) > 1
        and min(first["bottom"], second["bottom"]) - max(first["top"], second["top"]) > 3
    ]


def mark_batches(*offsets):
    return [Mark(label, "orders", at, "orders", 0) for at in offsets for label in (HANG, ZOMBIE)]


def draw_partition(first_open):
    batches = [
        batch(
            at,
            1_000 + 10 * at,
            last_stable_offset=min(at + 1, first_open),
            holder=7 if at >= first_open else None,
        )
        for at in range(8)
    ]
    return partition.draw(PartitionRows("orders", 0, batches, {}, mark_batches(first_open)))


def draw_producer():
    return producer.draw(ProducerRows(7, list(map(batch, range(10))), mark_batches(0, 8, 9)))


def draw_transactional_id():
    late = [batch(at, 1_040, marker_offset=None, marker_ms=None, outcome="OPEN") for at in (2, 3)]
    return transactional_id.draw(
        make_id_rows([batch(0), commit_marker(1, 1_020), *late], mark_batches(2, 3))
    )


def draw_group():
    commits = [
        batch(
            at,
            offsets_partition=0,
            committed_offset=120_000 + number // 3,
            previous_committed_offset=None,
        )
        | {"signs": None, "since_marker_ms": None, "outcome": "materialised", "marker_offset": None}
        for number, at in enumerate([0, 1, 2, 30, 31, 32])
    ]
    marks = [
        Mark(format_label("served_offset", "ahead", False), OFFSETS_TOPIC, at) for at in (1, 0, 32)
    ]
    return group.draw(GroupRows("billing", commits, [], marks))


def draw_coordinator():
    states = [
        "Empty",
        "Ongoing",
        "PrepareCommit",
        "CompleteCommit",
        "Ongoing",
        "PrepareAbort",
        "CompleteAbort",
        "Empty",
    ]
    steps = [(*pair, None) for pair in pairwise(states)] + [
        ("Ongoing", "CompleteCommit", "illegal_transition")
    ]
    transitions = [
        {
            "previous_state": previous,
            "state": state,
            "violation": violation,
            "step_count": 1200,
            "causes": [],
        }
        | {
            "median_ms": 12,
            "longest_ms": 80,
            "example": {"transactional_id": "a", "offset": 0, "producer_epoch": 0},
        }
        for previous, state, violation in steps
    ]
    return coordinator.draw(CoordinatorRows(None, transitions))


PICTURES = {
    "early hang": lambda: draw_partition(0),
    "late hang": lambda: draw_partition(7),
    "producer": draw_producer,
    "transactional id": draw_transactional_id,
    "group": draw_group,
    "coordinator": draw_coordinator,
}


@pytest.mark.parametrize("name", PICTURES)
def test_no_text_is_cut_or_covers_another(browser, name):
    figure = PICTURES[name]()
    for width in (900, 1100):
        open_figure(browser, figure, width)
        assert list_collisions(browser) == []


def test_a_name_is_shown_as_it_is(browser):
    name = 'log-%{host}-$5-$6-&amp;-%{meta.title}<a href="#here">see</a>'
    open_figure(browser, coordinator.draw(CoordinatorRows(name, [])))
    title = browser.find_element("css selector", ".gtitle")
    assert title.get_attribute("textContent").count(name) == 1
    assert title.find_elements("css selector", "a") == []
