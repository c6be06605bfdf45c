"""Spark jobs on a simulated broker that write real Delta tables. Each notes what really became of its records."""

import json
import os
import shutil
from collections import defaultdict
from typing import NamedTuple

from deltalake import DeltaTable, write_deltalake

from pipeline.storage.arrow import parse_ddl, to_arrow
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night
from tests.applications.simulated import Producer
from tests.support.builders import Rec
from tests.support.spark_checkpoints import write_checkpoint

SCHEMA = parse_ddl("topic string, partition int, offset long, key string, id string")
ZERO_COUNT = {
    "operation": "DELETE",
    "operationParameters": {"predicate": "tenant = 'c'"},
    "operationMetrics": {"num_deleted_rows": 0},
}
"""What `deltalake` 1.5.0 records for a delete of whole files."""
NO_PREDICATE = {"operation": "DELETE", "operationParameters": {"queryId": "1"}}
"""The form in which Trino records every delete of whole files."""
LOST, DELETED, REPLACED = ("lost", "major"), ("removed", "minor"), ("removed", "major")


def replace_commit_info(table, **info):
    """Makes the newest commit look like that of another writer. Its other actions and its time stay."""
    commit = max(table.glob("_delta_log/*.json"))
    time_ns = commit.stat().st_mtime_ns
    actions = [line for line in commit.read_text().splitlines() if "commitInfo" not in line]
    if info:
        actions.insert(0, json.dumps({"commitInfo": info}))
    commit.write_text("\n".join(actions))
    os.utime(commit, ns=(time_ns, time_ns))


class Row(NamedTuple):
    topic: str
    partition: int
    offset: int
    key: str
    id: str


class TableJob:
    """Reads the topic of its name. With `has_history=False`, its table is declared as a query."""

    def __init__(self, broker, root, name, *, is_transactional=False, has_history=True, **settings):
        self.broker, self.name, self.settings = broker, name, settings
        self.is_transactional, self.has_history = is_transactional, has_history
        self.is_upserted = "upserts" in settings
        self.loader = Producer(broker, f"{name}-loader")
        self.logs = [(name, 0), (name, 1)]
        self.path = root / "lake" / name
        self.rows, self.waiting, self.fates, self.sources = [], [], {}, {}
        self.tombstones, self.dated = set(), set()
        self.checkpoint_count = 0
        self.restart()

    @property
    def generation(self):
        return self.broker.incarnations[self.name]

    def get_ends(self):
        return {self.name: {log[1]: self.broker.get_end(log) for log in self.logs}}

    def restart(self):
        """Takes a new checkpoint at the end of the topic."""
        self.start, self.batches = self.get_ends(), []
        self.checkpoint_count += 1
        self.skip()
        return self

    def skip(self):
        self.fates |= dict.fromkeys(self.waiting, LOST)
        self.waiting = []
        return self

    def recreate(self, *, keeps_checkpoint):
        position = self.broker.get_end(self.logs[0])
        self.broker.now_ms += 60_000
        self.broker.recreate(self.name)
        return self.feed(position).skip() if keeps_checkpoint else self.restart()

    def feed(self, count=3):
        broker = self.broker
        for log in self.logs:
            records = []
            for offset in range(broker.get_end(log), broker.get_end(log) + count):
                key = f"{log[1]}-{broker.rng.randrange(8)}"
                row = Row(*log, offset, key, f"{self.generation}-{log[1]}-{offset}")
                self.waiting.append(row)
                if self.is_upserted and self.rows and broker.rng.random() < 0.2:
                    self.tombstones.add(row)
                value = None if row in self.tombstones else b'{"id": "%s"}' % row.id.encode()
                records.append(Rec(key.encode(), value))
            if self.is_transactional:
                self.loader.transact({log: records})
            else:
                for record in records:
                    broker.append(log, [record], record.key)
        return self

    def work(self, is_written=lambda _: True):
        self.broker.now_ms += 60_000
        self.batches.append((self.broker.now_ms, self.get_ends()))
        records, self.waiting = self.waiting, []
        if self.is_upserted:
            newest = {row.key: row for row in records}
            records = list(newest.values())
            self.fates = {row: fate for row, fate in self.fates.items() if row.key not in newest}
        written = list(filter(is_written, records))
        self.fates |= {row: None if row in written else LOST for row in records}
        if self.is_upserted and self.path.exists():
            self._merge(written)
        else:
            self.rows += written
            write_deltalake(self.path, to_arrow(written, SCHEMA), mode="append")
        return self._date_commits()

    def run(self, is_written=lambda _: True, count=3):
        return self.feed(count).work(is_written)

    def _merge(self, records):
        keys = {row.key for row in records}
        self.rows = [row for row in self.rows if row.key not in keys]
        self.rows += [row for row in records if row not in self.tombstones]
        source = [row._replace(id=None) if row in self.tombstones else row for row in records]
        if source:
            merge = DeltaTable(self.path).merge(to_arrow(source, SCHEMA), "s.key = t.key", "s", "t")
            merge = merge.when_matched_delete("s.id IS NULL").when_matched_update_all()
            merge.when_not_matched_insert_all("s.id IS NOT NULL").execute()

    def _remove(self, is_removed, fate):
        removed = list(filter(is_removed, self.rows))
        self.rows = [row for row in self.rows if row not in removed]
        self.fates |= {row: fate for row in removed if row in self.fates}
        return removed

    def delete(self, is_removed):
        ids = ", ".join(f"'{row.id}'" for row in self._remove(is_removed, DELETED))
        DeltaTable(self.path).delete(f"id IN ({ids})")
        return self._date_commits()

    def overwrite(self, is_removed):
        self._remove(is_removed, REPLACED)
        write_deltalake(self.path, to_arrow(self.rows, SCHEMA), mode="overwrite")
        return self._date_commits()

    def drop(self):
        self._remove(lambda _: True, REPLACED)
        shutil.rmtree(self.path)
        self.dated = set()
        return self

    def optimize(self):
        DeltaTable(self.path).optimize.compact()
        return self._date_commits()

    def vacuum(self):
        DeltaTable(self.path).vacuum(0, dry_run=False, enforce_retention_duration=False)
        return self._date_commits()

    def record_as(self, **info):
        replace_commit_info(self.path, **info)
        return self

    def expire_history(self):
        """Delta's log retention removes all commits but the newest."""
        DeltaTable(self.path).create_checkpoint()
        for commit in sorted(self.path.glob("_delta_log/*.json"))[:-1]:
            commit.unlink()
        return self

    def expire(self):
        """Retention removes all records."""
        self.broker.log_starts |= {log: self.broker.get_end(log) for log in self.logs}
        return self

    def repair(self):
        self.waiting = [row for row, fate in self.fates.items() if fate]
        return self.work()

    def _date_commits(self):
        for file in sorted(set(self.path.glob("_delta_log/*.json")) - self.dated):
            self.broker.now_ms += 10
            os.utime(file, ns=(self.broker.now_ms * 1_000_000,) * 2)
            self.dated.add(file)
        return self

    def list_missing(self):
        keys = {row.key for row in self.rows}
        missing = defaultdict(list)
        for row, fate in sorted(self.fates.items()):
            is_allowed = fate == DELETED and self.settings.get("deletes") == "allowed"
            has_taken_effect = row in self.tombstones and row.key not in keys
            if fate and not (is_allowed or has_taken_effect):
                missing[fate].append((row.topic, row.partition, row.offset))
        return missing

    def declare(self, _spark, root):
        columns = [] if "by" in self.settings else ["topic", "partition", "offset"]
        output = {name: name for name in columns + ["key"] * self.is_upserted}
        if self.has_history:
            output["table"] = self.path
        else:
            output["query"] = f"SELECT * FROM delta.`{self.path}`"
        folder = root / self.name
        shutil.rmtree(folder, ignore_errors=True)
        write_checkpoint(folder, self.start, self.batches, query_id=str(self.checkpoint_count))
        return {"checkpoint": folder, "outputs": output, "outputs_per_input": 1} | self.settings


def audit_tables(spark, root, jobs):
    """Waits until all that the jobs have read is due."""
    jobs[0].broker.now_ms += 2 * MAX_DELAY_MS
    return Night(spark, root, jobs)
