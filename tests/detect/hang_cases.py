"""One hanging transaction, which the tables of cases vary. Nothing here needs Spark.

Producer 7 of the transactional id `payer` wrote offsets 50 to 59 of `orders-2` with epoch 4. No transaction of its
coordinator has included these records.
"""

import re
from dataclasses import replace

import pytest

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import LogDir, Plan
from pipeline.detect.common.rows import UNUSUAL_TXNS, CommittedOffset, PartitionTxnRow
from pipeline.detect.hangs.advice import Hang
from pipeline.detect.hangs.open_transactions import Outlook
from pipeline.model.finding import Finding
from pipeline.replay.log_coverage import (
    NEVER,
    CoordinatorCoverage,
    Coverage,
    PartitionCoverage,
    PartitionVisit,
    Tolerances,
)
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from pipeline.wire.sidecars.visit_file import OpenTransaction, Owner, Visit
from schemas.codes import OFFSETS_TOPIC


def as_read(text):
    """A text from a file equals a constant of the source, but is another object."""
    return text.encode().decode()


START_MS = 1_700_000_000_000
"""2023-11-14 22:13:20Z"""
TXN = PartitionTxnRow(
    copy=0,
    topic="orders",
    partition=2,
    producer_id=7,
    is_open=True,
    first_offset=50,
    last_offset=59,
    batch_count=3,
    record_count=8,
    min_epoch=4,
    max_epoch=4,
    transactional_id="payer",
    judgement="not_in_transaction",
    outcome_basis="no_transaction",
    can_commit=True,
)
OWNER = Owner("payer", 4, "CompleteAbort", START_MS, timeout_ms=60_000, lists_partition=False)
ACTIVE_OWNER = replace(OWNER, state="Ongoing", lists_partition=True)
SEEN = OpenTransaction(
    topic="orders",
    partition=2,
    first_offset=50,
    producer_id=7,
    producer_epoch=4,
    broker=1,
    last_timestamp_ms=START_MS,
    coordinator_epoch=-1,
    log_start_offset=0,
    high_watermark=900,
    owner=OWNER,
)
"""The same transaction, as the running cluster describes it."""
SEEN_DELETED = replace(SEEN, log_start_offset=900)
SEEN_ACTIVE = replace(SEEN, owner=ACTIVE_OWNER)
SEEN_STUCK = replace(SEEN, producer_epoch=32767, owner=replace(ACTIVE_OWNER, producer_epoch=32767))
SEEN_IN_DOUBT = replace(SEEN, owner=None, doubt="COORDINATOR_NOT_AVAILABLE")
COMMIT = CommittedOffset(
    copy=0,
    offsets_partition=2,
    record_offset=50,
    group_id="billing",
    topic="input",
    partition=0,
    committed_offset=120,
    commit_timestamp_ms=START_MS,
    producer_id=7,
    producer_epoch=4,
    is_transactional=True,
    outcome=as_read("pending"),
    previous_committed_offset=100,
)
FINDING = Finding(
    code=as_read("hanging_transaction"),
    label="not_in_transaction",
    title="",
    explanation="",
    certainty="proven",
    topic="orders",
    partition=2,
    producer_id=7,
    first_offset=50,
    last_offset=59,
)
LOG = PartitionCoverage(0, START_MS, is_one_instant=False)
COORDINATOR = CoordinatorCoverage(START_MS, NEVER, {}, is_read=True, settled_until_ms=START_MS)
REPLICA = ReplicaFacts(**dict.fromkeys(ReplicaFacts._fields))._replace(
    replica_id=0, copy=0, topic="orders", partition=2, is_replayed=True, log_end_offset=900
)

# Changes to the columns of `TXN`. A case combines them with `|`.
OFFSETS = {"topic": as_read(OFFSETS_TOPIC)}
COMMITTED = {"outcome_basis": "lost_commit"}
UNKNOWN = {"outcome_basis": "history_cut"}
EXPIRED = {"can_commit": False}
NO_OUTCOME = {"outcome_basis": None, "can_commit": None}
ACTIVE = NO_OUTCOME | {"judgement": "open"}
UNACCOUNTED = NO_OUTCOME | {"judgement": "unaccounted"}
PAST_DEADLINE = NO_OUTCOME | {"judgement": "past_deadline"}
PREPARE_STUCK = NO_OUTCOME | {"judgement": "prepare_stuck"}
STUCK = {
    "judgement": "unaccounted",
    "reason_code": "last_epoch",
    "max_epoch": 32767,
    "can_commit": False,
}
"""KAFKA-20090: the coordinator lists the transaction, but has no epoch left with which to end it."""


def cases(names, table):
    """Runs a test for each row of a table. The key of a row says why its value is right."""
    return pytest.mark.parametrize(names, list(table.values()), ids=list(table))


def says(text, template):
    """Whether a text has a sentence of the source, whatever fills its placeholders and wherever its lines break."""
    parts = re.split(r"\{\w+\}", template.strip())
    return re.search(".+?".join(map(re.escape, parts)), " ".join(str(text).split())) is not None


def select_said(text, templates):
    return [template for template in templates if says(text, template)]


def make_hang(seen=None, step="", **changes):
    """Each change is a column of the transaction or an attribute of `Hang`."""
    columns = {name: changes.pop(name) for name in TXN._fields if name in changes}
    return Hang(Outlook(TXN._replace(**columns), "", "", step, seen), **changes)


def make_facts(
    txns=(),
    *,
    seen=(),
    log=LOG,
    coordinator=COORDINATOR,
    rows=None,
    settings=None,
    sasl_mechanism=None,
    **fields,
):
    """Returns the facts of a copy. With `seen`, it was fetched while the cluster had these open transactions.

    `rows` has the results of queries. All other queries find nothing.
    """
    results = {UNUSUAL_TXNS: txns, **(rows or {})}
    visit = None
    if seen:
        visit = Visit("cluster", open_transactions=tuple(seen), sasl_mechanism=sasl_mechanism)
        log = log._replace(visit=PartitionVisit(900, tuple(seen), transaction_version=0))
    facts = Facts(
        plan=Plan(
            (),
            "cluster",
            (LogDir("logs", visit=visit),),
            replicas=(),
            files=(),
            skipped=(),
            unread=(),
        ),
        config=Config(**settings or {}),
        replicas=[REPLICA],
        segments=[],
        unreadable=[],
        keep_from={},
        coverage=Coverage({(0, "orders", 2): log}, {}, {0: coordinator}, Tolerances()),
        newest={},
        select=lambda query, **_: iter(results.get(query, ())),
    )
    return replace(facts, **fields)
