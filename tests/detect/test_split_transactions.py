"""Which histories look like a transaction that a late EndTxn request has split.

Each word of a history is a transaction: `+` commits and `-` aborts. The letters are its partitions. `/` is a restart.
"""

import pytest

from pipeline.detect.markers.split_transactions import find_split_transactions
from tests.detect.small import COMPLETE, PREPARE, TAGS, TOPIC, Small
from tests.support import harness
from tests.support.builders import ABORT, COMMIT, EMPTY, ONGOING
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

PARTITIONS = {
    "a": (TOPIC, 0),
    "A": (TOPIC, 1),
    "b": ("other", 0),
    "B": ("other", 1),
    "d": ("dead-letters", 0),
    "o": ("__consumer_offsets", 0),
}
REGULAR = "+ab " * 8


@shared_fixture
def splits(root, history, version):
    logs = Small()
    logs.state(-100, EMPTY, **TAGS[version])
    epoch = 0
    for number, word in enumerate(history.split()):
        at = 5_000 * number
        if word == "/":
            epoch += 1
            logs.state(at, EMPTY, epoch=epoch, **TAGS[version])
            continue
        outcome = COMMIT if word[0] == "+" else ABORT
        fields = {"lists": [PARTITIONS[letter] for letter in word[1:]], **TAGS[version]}
        logs.state(at, ONGOING, epoch=epoch, **fields)
        if "a" in word:
            logs.write(at + 2, epoch=epoch)
        epoch += version == 2
        logs.state(at + 10, PREPARE[outcome], epoch=epoch, **fields)
        if "a" in word:
            logs.mark(at + 15, kind=outcome, epoch=epoch)
        logs.state(at + 20, COMPLETE[outcome], epoch=epoch, **fields)
    logs.write_to(root)
    return list(find_split_transactions(harness.read(root)))


@pytest.mark.parametrize("version", [0])
@pytest.mark.parametrize(
    ("history", "severity", "record"),
    [
        pytest.param(REGULAR + "-ab -a +b +ab", "major", (18, "lost"), id="late abort"),
        pytest.param(REGULAR + "+a -b +ab", "major", (16, "aborted"), id="late commit"),
        pytest.param(
            REGULAR + "+a +b +ab +a -b", "major", (20, "aborted"), id="after a harmless split"
        ),
        pytest.param("+aA " * 5 + "+a -A", "major", (10, "aborted"), id="one topic"),
        pytest.param("+ab +aB +abB " * 2 + "+a -B", "major", (12, "aborted"), id="keyed records"),
        pytest.param("+ao " * 5 + "-a -a +o", "info", (12, "lost"), id="or gave up on its input"),
    ],
)
def test_halves_with_opposite_outcomes_are_suspected(splits, severity, record):
    (finding,) = splits
    assert (finding.severity, finding.topic) == (severity, TOPIC)
    assert [(span.first_offset, span.effect) for span in finding.ranges] == [record]


@pytest.mark.parametrize(
    ("history", "version"),
    [
        pytest.param(REGULAR + "+a -b", 2, id="requests name their transaction"),
        pytest.param(REGULAR + "-a +b", 0, id="no earlier abort"),
        pytest.param(REGULAR + "+a / -b", 0, id="two epochs"),
        pytest.param(REGULAR + "-a -a +ab", 0, id="retry"),
        pytest.param(REGULAR + "-a -a +bd", 0, id="dead letter"),
        pytest.param(REGULAR + "+a +b +ab -a", 0, id="same outcome"),
        pytest.param(REGULAR + "+b +ab +a -b", 0, id="irregular"),
        pytest.param("+ab " * 4 + "+a -b", 0, id="too few"),
        pytest.param(REGULAR + "+a -b " * 5, 0, id="a habit"),
    ],
)
def test_other_histories_are_not(splits):
    assert splits == []
