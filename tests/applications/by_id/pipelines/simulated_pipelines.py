"""Pipelines on a simulated broker. Each notes what it really did, and holds no rule of the audit."""

from collections import Counter, defaultdict
from pathlib import Path

from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas import gold
from schemas.delivery import DELIVERY, InputCount, OutputCount
from tests.applications.simulated import Producer
from tests.spark.audits import run_audit
from tests.support.builders import ABORT, COMMIT, Rec
from tests.support.spark_checkpoints import write_checkpoint

MAX_DELAY_MS = 600_000
KINDS = ("plain", "transactional", "offsets", "ids", "spark")
"""The first two write a topic, and the others a table."""


class Pipeline:
    """Reads `NAME-in`. A record is its topic, partition and offset, which by default are also its key."""

    def __init__(self, broker, name, kind, **settings):
        self.broker, self.rng, self.name, self.kind = broker, broker.rng, name, kind
        self.settings, self.sources = settings, {}
        self.inputs = [(f"{name}-in", number) for number in range(2)]
        self.outputs = [(f"{name}-out", number) for number in range(2) if kind in KINDS[:2]]
        self.loader, self.producer = Producer(broker, f"{name}-loader"), Producer(broker, name)
        self.positions, self.batches = dict.fromkeys(self.inputs, 0), []
        self.aborted, self.rows, self.late, self.passed_ms = set(), [], [], {}
        for partition in (*self.inputs, *self.outputs):
            broker.logs.setdefault(partition, [])

    def identify(self, record):
        return str(record)

    def _encode(self, record):
        return Rec(self.identify(record).encode())

    def add_partition(self):
        key = f"{self.name}-in", len(self.inputs)
        self.inputs.append(key)
        self.positions[key] = 0
        self.broker.logs[key] = []
        return key

    def feed(self, count=3, outcome=COMMIT):
        for partition in self.inputs:
            end = self.broker.get_end(partition)
            records = [(*partition, end + number) for number in range(count)]
            self.loader.transact({partition: list(map(self._encode, records))}, outcome=outcome)
            self.aborted.update(records if outcome == ABORT else ())

    def work(self, change=list, *, is_late=False, reads_aborted=False):
        """Commits all input. `change` makes the output of it, and a late output waits for the next call."""
        broker = self.broker
        records = [(*key, offset) for key in self.inputs for offset in broker.readable[key]]
        records += sorted(self.aborted) if reads_aborted else ()
        records = [record for record in records if record[2] >= self.positions[record[:2]]]
        self.positions = {key: broker.get_end(key) for key in self.inputs}
        written, self.late = self.late, []
        (self.late if is_late else written).extend(change(records))
        self.rows += written
        by_output = defaultdict(list)
        for record in written if self.outputs else ():
            by_output[self.rng.choice(self.outputs)].append(record)
        for key, batch in by_output.items():
            self.sources |= {
                (*key, at): record for at, record in enumerate(batch, broker.get_end(key))
            }
            batch[:] = map(self._encode, batch)
        if self.kind == "transactional":
            self.producer.transact(by_output, self.name, self.positions)
        elif self.kind == "spark":
            offsets = {number: offset for (_, number), offset in self.positions.items()}
            self.batches.append((broker.now_ms, {f"{self.name}-in": offsets}))
        else:
            for partition, batch in by_output.items():
                broker.append(partition, batch)
            broker.commit(self.name, self.positions)
        self.passed_ms |= dict.fromkeys(records, broker.now_ms)

    def run(self, change=list, count=3):
        self.feed(count)
        self.work(change)
        return self

    def list_faults(self):
        copies = Counter(self.rows + self.late)
        readable = self.passed_ms.keys() - self.aborted
        return {
            "lost": {record for record in readable if not copies[record]},
            "repeated": {record for record in readable if copies[record] > 1},
            "aborted": self.aborted & copies.keys(),
        }

    def declare(self, spark, root):
        """Also writes its table and its checkpoint."""
        entry = {
            "group": self.name,
            "outputs": f"{self.name}-out",
            "outputs_per_input": 1,
            "by": "key",
        }
        if not self.outputs:
            rows = [(*record, self.identify(record)) for record in self.rows]
            table = make_local_frame(
                spark, rows, "topic string, partition int, offset bigint, key string"
            )
            table.createOrReplaceTempView(self.name)
            entry["outputs"] = {"table": self.name}
        if self.kind in ("offsets", "spark"):
            entry["outputs"] |= {"partition": "partition", "offset": "offset"}
            del entry["by"]
        if self.kind == "spark":
            start = {f"{self.name}-in": {0: 0, 1: 0}}
            entry["checkpoint"] = write_checkpoint(root / entry.pop("group"), start, self.batches)
        return entry | self.settings


def check_counts(row):
    inputs, outputs = (
        [row[name.column] or 0 for name in side] for side in (InputCount, OutputCount)
    )
    assert min(inputs + outputs) >= 0, row
    assert row["readable_count"] in (None, sum(inputs)), row


class Night:
    """Audits a copy of the running broker. In its findings, a surplus copy stands for its input.

    `findings` has one of each class, and prefers a current one.
    """

    def __init__(self, spark, root, pipelines, run_id=None, cluster_id="simulated", **settings):
        broker = pipelines[0].broker
        broker.now_ms += 2_000
        self.copied_ms, name = broker.now_ms, f"night-{broker.now_ms}"
        run_id = run_id or name
        self.result = run_audit(
            spark,
            broker.write(root / name, is_running=True),
            root / "output",
            run_id=run_id,
            incremental=True,
            cluster_id=cluster_id,
            copy_started_ms=self.copied_ms,
            applications=[pipeline.declare(spark, root) for pipeline in pipelines],
            **settings,
        )
        tables = RunTables(str(root / "output"), run_id)
        self.rows, self.findings, records = defaultdict(list), defaultdict(dict), defaultdict(list)
        for row in tables.read(DELIVERY).to_pylist():
            self.rows[Path(row["group_id"]).name].append(row)
            check_counts(row)
        exact = defaultdict(list)
        for row in tables.read(gold.AFFECTED_RANGE).to_pylist():
            offsets = range(row["first_offset"], row["last_offset"] + 1)
            places = [(row["topic"], row["partition"], at) for at in offsets]
            records[row["finding_id"]] += places
            exact[row["finding_id"]] += places if row["is_exact"] else ()
        self.all_findings = defaultdict(list)
        sources = {copy: record for own in pipelines for copy, record in own.sources.items()}
        for row in tables.read(gold.FINDING, only={"code": ["delivery"]}).to_pylist():
            name = Path(row["group_id"]).name
            affected = records[row["finding_id"]]
            row["records"] = sorted(sources.get(record, record) for record in affected)
            row["exact"] = {sources.get(record, record) for record in exact[row["finding_id"]]}
            self.all_findings[name].append(row)
        for name, findings in self.all_findings.items():
            for row in sorted(findings, key=lambda row: row["status"] in gold.CURRENT):
                self.findings[name][row["class"]] = row
        self.metrics = tables.read(gold.METRIC).to_pylist()

    def count(self, name, what):
        return sum(row[f"{what}_count"] for row in self.rows[name])

    def list_obstacles(self, name):
        return {row["obstacle"] for row in self.rows[name]} - {None}
