"""Small mirrors with known answers, all in one run. `clusters.py` explains the texts."""

import random
from unittest import mock

import numpy as np
import pytest

import kafka_transaction_audit as kta
from pipeline.mirror.align import by_order
from pipeline.mirror.records import sequences
from tests.mirror.clusters import TextCluster, copy_both, run_tasks_here

_BITS = random.Random(1).choices("01", k=300)
FAULTS = {
    "equal": ("a b -c d", "a b d", ""),
    "lag": ("a b c", "a", ""),
    "not-begun": ("a b", "", ""),
    "source-retention": ("a b | c d", "a b c d", ""),
    "target-retention": ("a b c d", "a b | c d", ""),
    "overtaken": ("a b c | d e", "a d e", ""),
    "recurring-start": ("h a h | b h c", "h a h b h c", ""),
    "deleted-attempt": ("-a -b | a b c", "a b a b c", ""),
    "own-abort": ("a b c", "a -b b ?c", ""),
    "open": ("a ?b", "a b", ""),
    "retry": ("a -b b c", "a b c", ""),
    "lost": ("a b c d", "a d", "lost 1-2"),
    "lost-neighbour": ("a b b c", "a b c", "lost ~2-2"),
    "filled-later": ("a b c d", "a c b c d", "repeated 3-3"),
    "cancelling": ("a b c d", "a b b d", "lost 2-2, repeated 2-2"),
    "aborted": ("a -b c -d d", "a b c d d", "aborted 1-1, aborted 3-3"),
    "aborted-or-repeated": ("a -b b c", "a b b c", "aborted 1-1?"),
    "isolation-changed": ("a -b c -d d e", "a b c d e", "aborted 1-1"),
    "changed-record": ("a b c", "a B c", "lost 1-1?, unexpected 1-1"),
    "changed-header": ("a b+id:1 c", "a b+id:2 c", "lost 1-1?, unexpected 1-1"),
    "timed-loss": ("x@1 x@2 x@3", "x@1 x@3", "lost 1-1"),
    "own-timestamps": ("a@1 b@2 c@3", "a@1 b@3 c@3", ""),
    "key-new-writer": ("j=1 k=1 m=1", "j=1 k=1 m=1 k=2", "unexpected 3-3"),
    "gone-back": ("a b c d e f", "a b c d | e f a b", ""),
    "begun-late": ("a b c d", "c d", "at_risk 0-1?"),
    "key-begun-late": ("a=1 b=1 c=1", "z=1 | b=1 c=1", "at_risk 0-0?"),
    "key-snapshot": (". . . . n=1 a=1 b=1 c=1 d=1", "a=1 b=1 c=1 d=1", "lost 4-4?"),
    "key-cleaned-loss": (". n=1 a=1 b=1 c=1 d=1", "a=0 a=1 b=1 c=1 d=1", "lost 1-1"),
    "key-cleaned": (". j=1 k=2 m=1", "k=1 j=1 k=2 m=1", ""),
    "key-superseded-loss": ("j=1 k=1 k=2 m=1", "j=1 k=2 m=1", ""),
    "key-deleted": ("k=1 k= m=1", ". . m=1", ""),
    "key-lag": ("k=1 m=1 k=2", "k=1 m=1", ""),
    "key-stale": ("k=1 k=2 m=1", "k=1 m=1", "lost 1-1"),
    "key-not-deleted": ("k=1 k= m=1", "k=1 m=1", "lost 1-1"),
    "key-aborted": ("k=1 -k=2 m=1", "k=1 k=2 m=1", "aborted 1-1"),
    "key-recurring": (". m=1 k=1", "k=1", "lost 1-1?"),
}
"""The source, the target, and the ranges. `~` marks one that is not exact, and `?` one that is not proven."""
PLACES = {
    "after-abort": ("a -b c d", "a c d", 3, 2, "exact"),
    "at-end": ("a b", "a b", 2, 2, "exact"),
    "at-open-target": ("a b", "a ?b", 1, 1, "exact"),
    "at-open-source": ("a ?b c", "a b c", 1, 1, "exact"),
    "ahead": ("a b c", "a", 2, 1, "not_reached"),
    "second-copy": ("a b c d", "a b c a b c d", 2, 5, "exact"),
    "in-replay": ("a b c d", "a b c d a b c", 2, 2, "repeated_records"),
    "counted-neighbours": ("a x x x b c", "a x x x b", 2, 2, "exact"),
    "neighbours": ("a x x x b", "a x x b", 3, 1, "identical_records"),
    "two-values": (" ".join(_BITS), " ".join([*_BITS[:20], "|", *_BITS[20:290]]), 99, 99, "exact"),
    "all-alike": ("x x x x | x x x x", "x x x x x x", 5, 0, "identical_records"),
    "periodic": ("x y | " + "x y " * 40, "x y " * 40, 9, 0, "identical_records"),
    "expired": ("a b |", "A B", 2, 0, "source_empty"),
    "target-expired": ("a b", "a b |", 2, 2, "exact"),
    "target-expired-early": ("a b", "a |", 2, 1, "target_empty"),
    "producers-first": ("a b c", "a b c y z", 2, 2, "exact"),
    "key-producers-first": ("j=1 k=1 m=1", "j=1 k=1 m=1 k=2", 2, 2, "exact"),
    "writer-before": ("a b c", "a z b c", 2, 1, "foreign_records"),
    "header": ("a+id:1 a+id:2", "a+id:1+by:m a+id:2+by:m", 1, 1, "exact"),
    "header-both-ways": ("a+__mskmr:w b c", "a b+__mskmr:e c+__mskmr:e", 2, 2, "exact"),
    "header-dropped": ("a+id:1 b+id:2", "a b", 1, None, "unknown"),
    "between-beats": ("x x y y", "x x y y", 2, 2, "exact"),
    "neighbour-before-replay": ("a x x x b", "a x a x x b", 1, 1, "identical_records"),
    "beats": ("x x x x", "x x x x", 2, 2, "identical_records"),
    "timed-beats": ("x@1 x@2 x@3 x@4", "x@1 x@2 x@1 x@2 x@3", 2, 4, "exact"),
    "purged-repartition": ("a b |", "a b", 2, 2, "exact"),
    "running-repartition": ("a b | c", "a b c", 1, None, "before_start"),
    "lagging-repartition": ("a b c", "a", 2, None, "not_reached"),
    "repeated-repartition": ("a b c d", "a b c d a b c", 2, None, "repeated_records"),
    "before-source": ("a b | c", "a b c", 1, 0, "before_start"),
    "before-target": ("a b c", "a b | c", 1, 2, "before_start"),
    "key-in-tail": (". j=1 k=2 m=1", "k=1 j=1 k=2 m=1", 3, 3, "exact"),
    "key-in-hole": ("j=1 . . k=3", "j=1 k=1 k=2 k=3", 2, 1, "compacted"),
    "beyond-source": ("a b", "a b", 9, None, "unknown"),
    "transformed": ("a b", "A B", 1, None, "unknown"),
    "other-writer": ("a b", "a z b", 1, 1, "foreign_records"),
    "too-different": ("a b c d e f g h i j k", "a c e g i k", 1, None, "unknown"),
}
"""The source, the target, a group's offset on the source, and where it resumes."""


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    """The blocks are so small that each case has several."""
    folder = tmp_path_factory.mktemp("cases")
    source, target = TextCluster("east"), TextCluster("west")
    for topic, (originals, copies, *_) in (FAULTS | PLACES).items():
        source.write(topic, originals, is_compacted=topic.startswith("key"))
        target.write(f"east.{topic}", copies, is_compacted=topic.startswith("key"))
    for topic, (_, _, offset, *_) in PLACES.items():
        source.commit(topic.removesuffix("-repartition"), topic, offset)
    with (
        run_tasks_here(),
        mock.patch.object(sequences, "BLOCK", 3),
        mock.patch.object(by_order, "MAX_STRETCHES", 4),
    ):
        return kta.mirror(*copy_both(folder, source, target), output=folder / "output")


@pytest.mark.parametrize("topic", FAULTS)
def test_the_faults(run, topic):
    findings = run.findings[run.findings.topic == topic][["finding_id", "certainty"]]
    texts = []
    for row in run.affected_ranges.merge(findings).itertuples():
        assert row.topic == (topic if row.effect in ("lost", "at_risk") else f"east.{topic}")
        offsets = f"{'' if row.is_exact else '~'}{row.first_offset}-{row.last_offset}"
        texts.append(f"{row.effect} {offsets}{'' if row.certainty == 'proven' else '?'}")
    assert ", ".join(sorted(texts)) == FAULTS[topic][2]
    assert run.partitions.set_index("topic").status[topic] == "compared"


@pytest.mark.parametrize("topic", PLACES)
def test_the_places(run, topic):
    (row,) = run.offsets[run.offsets.topic == topic].to_dict("records")
    assert (row["resume_offset"], row["placement"]) == PLACES[topic][3:]
    assert (row["group_id"] in run.resume_files) == (row["resume_offset"] is not None)


def test_hashes_that_share_their_entry_in_the_index_are_told_apart():
    hashes = sequences.Hashes(np.array([2, 1, 3, 1], np.uint64))
    wanted = np.arange(4, dtype=np.uint64)
    assert hashes.find(wanted).tolist() == [-1, 1, 0, 2]
    assert hashes.find(wanted, 2).tolist() == [-1, 3, -1, 2]
    assert hashes.count(wanted[1], 0, 4) == 2
