"""Markers that end records of another transaction: harm where that was decided otherwise, none where it was not."""

from __future__ import annotations

from pathlib import Path

import pytest

from pipeline.replay.markers.torn import LATE_COPY, SKIPPED
from tests import builders, harness
from tests.builders import ABORT, COMMIT
from tests.unit.detect.small import COMPLETE, OTHER, PREPARE, TAGS, Small

NEXT = {"next": 450, "later": 3_000}
"""When the second transaction begins: within the clock skew of the first one's end, and beyond it."""


class History(Small):
    """One producer's transactions of 400 ms each, under one transaction.version."""

    def __init__(self, version: int) -> None:
        super().__init__()
        self.version = version
        self.epoch = 0
        self.state(-90_000, builders.EMPTY, version=int(version > 0))
        self.state(-90_000, builders.EMPTY, OTHER)
        self.end(-60_000, COMMIT)

    def begin(self, at: int) -> None:
        """Adds the partition and writes to it."""
        self.state(at, builders.ONGOING, epoch=self.epoch, **TAGS[self.version])
        self.write(at + 2, epoch=self.epoch)

    def end(
        self,
        at: int,
        kind: int,
        *,
        late: int | None = None,
        has_rest: bool = True,
        has_marker: bool = True,
    ) -> None:
        """A whole transaction; `late` is a marker of the one before that comes in its middle."""
        self.begin(at)
        if late is not None:
            self.mark(at + 200, kind=late, epoch=self.epoch)
            if has_rest:
                self.write(at + 210, epoch=self.epoch)
        self.epoch += int(self.version == 2)
        self.state(at + 400, PREPARE[kind], epoch=self.epoch, **TAGS[self.version])
        if has_marker:
            self.mark(at + 405, kind=kind, epoch=self.epoch)
        self.state(at + 410, COMPLETE[kind], epoch=self.epoch, **TAGS[self.version])

    def list_torn(self, root):
        """Returns the alignment and the reason of each marker that is torn or unexpected."""
        self.commit_regularly(60_000, 120_000, OTHER).write_to(root)
        replayed = harness.read(root)
        runs = [run for run in replayed.runs if run["alignment"] in ("torn", "unexpected")]
        return [(run["alignment"], run["reason"]) for run in runs]


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("begins", NEXT)
@pytest.mark.parametrize("has_rest", [True, False])
@pytest.mark.parametrize(
    ("late", "kind"), [(COMMIT, ABORT), (ABORT, COMMIT), (COMMIT, COMMIT), (ABORT, ABORT)]
)
def test_a_resent_marker_in_the_next_transaction(
    late: int, kind: int, has_rest: bool, begins: str, version: int, tmp_path: Path
) -> None:
    """KAFKA-19446: what it ends stays committed, or hidden, whatever the transaction's own marker says."""
    history = History(version)
    history.end(0, late)
    history.end(NEXT[begins], kind, late=late, has_rest=has_rest)
    history.end(30_000, COMMIT)
    assert history.list_torn(tmp_path) == ([("torn", LATE_COPY)] if late != kind else [])


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("kind", [COMMIT, ABORT])
def test_a_marker_of_a_new_coordinator_where_nothing_is_open(
    kind: int, version: int, tmp_path: Path
) -> None:
    """After a failover markers are sent again: the next transaction waits for them, and is ended by none."""
    history = History(version)
    history.end(0, kind)
    history.mark(900, kind=kind, epoch=history.epoch, coordinator_epoch=1)
    history.end(3_000, 1 - kind)
    assert history.list_torn(tmp_path) == []


@pytest.mark.parametrize("kind", [COMMIT, ABORT])
def test_a_resent_marker_in_a_transaction_that_is_still_open(kind: int, tmp_path: Path) -> None:
    history = History(2)
    history.end(0, kind)
    history.begin(3_000)
    history.mark(3_200, kind=kind, epoch=history.epoch)
    assert history.list_torn(tmp_path) == [("unexpected", LATE_COPY)]


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("kind", [COMMIT, ABORT])
@pytest.mark.parametrize("own", [COMMIT, ABORT])
@pytest.mark.parametrize("is_first", [True, False], ids=["first in the partition", "later"])
def test_the_next_marker_decides_what_got_none(
    own: int, kind: int, version: int, is_first: bool, tmp_path: Path
) -> None:
    """KAFKA-20734: the coordinator skipped the marker, and another transaction of the producer ended meanwhile."""
    history = History(version)
    if is_first and version == 2:
        history.data.clear()
    history.end(0, own, has_marker=False)
    history.transaction(5_000, OTHER)
    history.end(20_000, kind)
    assert history.list_torn(tmp_path) == ([("torn", SKIPPED)] if own != kind else [])


def test_an_aborted_transaction_may_have_written_nothing(tmp_path: Path) -> None:
    """Before version 2 only the time shows to which transaction a record belongs."""
    history = History(0)
    history.end(0, ABORT, has_marker=False)
    history.end(20_000, COMMIT)
    assert history.list_torn(tmp_path) == []
