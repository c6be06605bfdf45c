"""Facts that a test states directly, so that two cases can differ in exactly one value. No log is written or read."""

from dataclasses import dataclass
from types import SimpleNamespace
from typing import NamedTuple

import pytest

from pipeline.bronze.coverage.copied_log import CopiedLog
from pipeline.bronze.coverage.nights.night import NightLog
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Finding
from pipeline.replay.log_coverage import NO_COORDINATOR, Coverage, Tolerances
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from pipeline.storage.tables.queries import TABLES
from tests.support.harness_tables import Tables


def for_cases(arguments, cases):
    """Runs a test for each case. `cases` maps a description to the values of the arguments."""
    return pytest.mark.parametrize(arguments, list(cases.values()), ids=list(cases))


class GivenLog(NamedTuple):
    replica: ReplicaFacts
    copied: CopiedLog
    night: NightLog


@dataclass(frozen=True)
class GivenFacts(Facts):
    logs: list[GivenLog]

    @property
    def copied_logs(self):
        return {log.replica.replica_id: log.copied for log in self.logs}


def make_log(replica_id, topic, partition=0, **changes):
    """Makes a whole log with offsets 0 to 99. Each change applies to the parts that have a field of its name."""
    replica = ReplicaFacts(**dict.fromkeys(ReplicaFacts._fields))._replace(
        replica_id=replica_id,
        copy=0,
        topic=topic,
        partition=partition,
        log_dir="broker",
        is_replayed=True,
        is_complete=True,
        history_start_offset=0,
        log_end_offset=100,
        max_leader_epoch=3,
    )
    copied = CopiedLog(
        deleted_below=0,
        first_base_offset=0,
        complete_from=0,
        end_offset=100,
        is_start_listed=True,
        is_intact=True,
        is_final=True,
        is_fetched=True,
        has_payloads=True,
    )
    parts = []
    for part in (replica, copied, NightLog(reason=None)):
        own = {name: value for name, value in changes.items() if name in part._fields}
        parts.append(part._replace(**own))
    assert changes.keys() <= {name for part in parts for name in part._fields}
    return GivenLog(*parts)


def make_facts(select, logs=(), *, log_dirs=(), segments=(), kafka_version=None, **fields):
    plan = SimpleNamespace(log_dirs=log_dirs, log_dir_by_path={row.path: row for row in log_dirs})
    coordinators = {log.replica.copy: NO_COORDINATOR._replace(is_read=True) for log in logs}
    return GivenFacts(
        plan=plan,
        config=Config(kafka_version=kafka_version),
        replicas=[log.replica for log in logs],
        segments=list(segments),
        unreadable=[],
        keep_from={},
        coverage=Coverage({}, {}, coordinators, Tolerances()),
        newest={},
        select=select,
        night=SimpleNamespace(
            previous_run_id=None, logs={log.replica.replica_id: log.night for log in logs}
        ),
        logs=list(logs),
        **fields,
    )


def give_results(results):
    """Returns a `select` for a rule in Python. A result is a list of rows, or a function of the query's inputs."""

    def select(query, /, **arguments):
        result = results.get(query, ())
        return iter(result(**arguments) if callable(result) else result)

    return select


def give_tables(**rows_by_table):
    """Returns a `select` that runs the product's SQL on these rows. Call it in a `shared_fixture`."""
    tables = Tables()
    for name, rows in rows_by_table.items():
        assert all(row.keys() <= set(TABLES[name].names) for row in rows), name
        tables.put_rows(TABLES[name], rows)
    return tables.select


def make_finding(finding_class, **fields):
    usual = {"finding_id": finding_class.name, "topic": "orders", "partition": 0, "producer_id": 7}
    return Finding(
        code=finding_class.code,
        label=finding_class.name,
        title="",
        explanation="",
        **usual | fields,
    )


def make_range(first, last, effect, **changes):
    return AffectedRange.from_offsets("orders", 0, first, last, effect)._replace(**changes)


def list_bounds(finding):
    return [(span.first_offset, span.last_offset) for span in finding.ranges]
