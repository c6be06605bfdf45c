"""One redacted audit of interleaved faults: its table, its answers and its records."""

from pathlib import Path

import pytest

import kafka_transaction_audit as kta
from pipeline.model.errors import UsageError
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from tests.detect.small import COMPLETE, OTHER, PREPARE, start
from tests.support.builders import ABORT, COMMIT, EMPTY, ONGOING

pytestmark = [pytest.mark.spark, pytest.mark.slow]


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("ranges")


@pytest.fixture(scope="module")
def run(spark, root):
    logs = start(1, 2, OTHER, at=-60_000).commit_regularly(-50_000, -40_000, OTHER)
    logs.state(0, EMPTY, epoch=1)
    logs.write(5_000)  # offset 4
    logs.transaction(10_000, epoch=1)
    logs.state(20_000, ONGOING, 2)
    for _ in range(2):  # offsets 7 to 12
        logs.write(20_002, 2)
        logs.write(20_002, 50, transactional=False, base_sequence=0)
        logs.write(20_002, 99)
    logs.state(20_010, PREPARE[COMMIT], 2)
    logs.mark(20_015, 2, ABORT)
    logs.state(20_020, COMPLETE[COMMIT], 2)
    logs.commit_regularly(100_000, 200_000, OTHER, 20_000)
    logs.write_one_broker(root / "logs").finish()
    settings = {"redact": True, "transaction_state_partitions": 1}
    return kta.audit(root / "logs", output=root / "out", spark=spark, settings=settings)


def get_id(run, code):
    (finding_id,) = run.findings[run.findings.code == code].finding_id
    return finding_id


@pytest.mark.parametrize(
    ("code", "effect", "expected"),
    [
        ("zombie_write", "unexpected", [(4, 4, 1)]),
        ("marker_audit", "lost", [(7, 7, 1), (10, 10, 1)]),
        ("duplicate_batch", "repeated", [(11, 11, 1)]),
        ("hanging_transaction", "blocked", [(9, 9, 1), (12, 12, 1)]),
        ("lso_pinned", "blocked", [(9, 23, 9)]),
    ],
)
def test_a_finding_names_only_its_own_records(run, code, effect, expected):
    only = {"finding_id": [get_id(run, code)]}
    rows = RunTables(run.output, run.run_id).read(gold.AFFECTED_RANGE, only=only).to_pylist()
    assert [tuple(row.values())[1:] for row in rows] == [
        ("orders", 0, *numbers, effect, True, True) for numbers in expected
    ]


def test_a_finding_and_its_records_name_each_other(run):
    finding_id = get_id(run, "marker_audit")[:12]
    assert "orders-0 offset 10:" in str(run.show(finding_id))
    assert "orders-0 offset 10:" in Path(run.report).read_text()
    assert finding_id in "".join(str(run.show("orders-0@7")).splitlines()[:6])
    assert "Affected" not in str(run.show("orders-0@8")) + str(run.show("orders-0@15"))


def test_the_records_come_from_a_copy(run, root):
    finding_id = get_id(run, "marker_audit")
    rows = run.affected_records(finding_id[:8], root / "logs").collect()
    assert [(row.offset, row.value, row.effect) for row in rows] == [
        (7, b"v", "lost"),
        (10, b"v", "lost"),
    ]
    with pytest.raises(UsageError, match="bootstrap_servers"):
        run.affected_records(finding_id)
    with pytest.raises(UsageError, match="finding_id"):
        run.affected_records("", root / "logs")
