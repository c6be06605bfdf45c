"""Runs the mutation loop, and checks that it would notice a crash."""

import pytest

from pipeline.wire import record
from pipeline.wire.errors import WireError
from pipeline.wire.sidecars import producer_snapshot
from tests.fuzz import mutate
from tests.fuzz.targets import Target, make_targets
from tests.support.counts import choose_count
from tests.support.segments import read_and_split

pytestmark = pytest.mark.slow


def test_mutated_inputs() -> None:
    count, seed = choose_count(usual=5_000, large=20_000), mutate.read_environment(0)[1]
    result = mutate.run(count, seed)
    print(mutate.describe(result, seed))
    assert not result.unexpected, next(iter(result.unexpected))
    assert result.slowest_seconds < mutate.SLOW_SECONDS
    assert 0 < result.refused < count


@pytest.mark.parametrize("target", make_targets(), ids=lambda target: target.name)
def test_a_decoder_reads_its_seeds(target: Target) -> None:
    """Mutations of a seed that is refused at once would reach little code."""
    assert target.seeds
    for seed in target.seeds:
        target.run(seed)


@pytest.mark.parametrize("name", ["segment", "batch in a segment"])
def test_seeds_of_segments_are_batches(name: str) -> None:
    """A scan never raises, so a seed that is only damage would go unnoticed."""
    target = next(target for target in make_targets() if target.name == name)
    for seed in target.seeds:
        batches, damages = read_and_split(seed)
        assert batches
        assert all(reason == "zero_tail" for reason, _, _ in damages)


@pytest.mark.parametrize("name", ["batch", "legacy"])
def test_the_marker_reader_also_gets_batches_whose_records_are_refused(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> object:
        raise WireError("no records")

    def crash(*_: object) -> object:
        raise ZeroDivisionError

    target = next(target for target in make_targets() if target.name == name)
    monkeypatch.setattr(record, "decode_records", refuse)
    monkeypatch.setattr(record, "read_control_marker", crash)
    with pytest.raises(ZeroDivisionError):
        target.run(target.seeds[0])


def test_a_crashing_decoder_turns_the_loop_red(monkeypatch: pytest.MonkeyPatch) -> None:
    def crash(data: bytes) -> object:
        return data[100]

    monkeypatch.setattr(producer_snapshot, "read", crash)
    assert mutate.run(5_000, 1).unexpected
