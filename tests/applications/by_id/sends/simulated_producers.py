"""Producers on a simulated broker. Each notes what it was told, and holds no rule of the audit."""

import csv
import json
from collections import defaultdict
from datetime import UTC, datetime

import kafka_transaction_audit as kta
from pipeline.storage.tables.run_tables import RunTables
from schemas import DOCUMENTED, gold
from tests.applications.by_id.pipelines.simulated_pipelines import check_counts
from tests.applications.simulated import Producer
from tests.support.builders import COMMIT, Rec

MAX_DELAY_MS = 60_000
ACKNOWLEDGEMENTS = ("time", "partition", "offset", "outcome")
OUTBOX = ("time",)


def encode(event_id):
    return Rec(b"key", json.dumps({"id": event_id}).encode())


class Sender:
    """Writes the topic of its own name. `columns` are those that its declaration names."""

    def __init__(self, broker, name, columns=ACKNOWLEDGEMENTS, **settings):
        self.broker, self.name, self.columns, self.settings = broker, name, columns, settings
        self.partition, self.rows, self.zone = (name, 0), [], UTC
        self.is_readable = True
        broker.logs.setdefault(self.partition, [])

    def note(self, event_id, offset=None, outcome="acknowledged"):
        self.broker.now_ms += 1
        row = {"time": self.broker.now_ms, "partition": 0, "offset": offset, "outcome": outcome}
        self.rows.append({"id": event_id, **row, "payload": f"payload of {event_id}"})

    def write(self, *ids):
        return self.broker.append(self.partition, list(map(encode, ids)))

    def send(self, *ids, outcome="acknowledged"):
        for event_id in ids:
            self.note(event_id, self.write(event_id)[0], outcome)
        return self

    def drop(self, *ids, outcome="acknowledged"):
        """Notes sends that never reach the broker."""
        for event_id in ids:
            self.note(event_id, outcome=outcome)
        return self

    def lose_tail(self, *ids):
        self.send(*ids)
        del self.broker.logs[self.partition][-len(ids) :]
        return self

    def transact(self, *ids, marker=COMMIT, outcome="acknowledged"):
        first = self.broker.get_end(self.partition)
        records = {self.partition: list(map(encode, ids))}
        Producer(self.broker, f"{self.name}-{first}").transact(records, outcome=marker)
        for offset, event_id in enumerate(ids, first):
            self.note(event_id, offset, outcome)
        return self

    def wait(self):
        self.broker.now_ms += 2 * MAX_DELAY_MS
        return self

    def expire(self):
        """Retention removes all that the topic has now."""
        self.broker.log_starts[self.partition] = self.broker.get_end(self.partition)
        return self

    def delete_rows(self, *ids):
        self.rows = [row for row in self.rows if row["id"] not in ids]
        return self

    def declare(self, root):
        """Also writes its file."""
        path = root / f"{self.name}.csv"
        with path.open("w", newline="") as file:
            writer = csv.DictWriter(file, ["id", *ACKNOWLEDGEMENTS, "payload"])
            writer.writeheader()
            for row in self.rows:
                time = datetime.fromtimestamp(row["time"] / 1000, UTC).replace(tzinfo=self.zone)
                writer.writerow(row | {"time": time.isoformat(timespec="milliseconds")})
        if not self.is_readable:
            path.unlink()
        sent = {"file": str(path), **{name: name for name in self.columns}}
        entry = {"producer": self.name, "sent": sent, "outputs": self.name, "by": "value.id"}
        return entry | {"max_delay": MAX_DELAY_MS} | self.settings


class Audit:
    """Audits a copy of the running broker, which began at `copied_ms`."""

    def __init__(self, spark, root, senders, copied_ms=None, **settings):
        broker = senders[0].broker
        broker.now_ms += 2_000
        run_id = f"night-{broker.now_ms}"
        self.run = kta.audit(
            broker.write(root / run_id, is_running=True),
            output=root / "output",
            spark=spark,
            settings={
                "run_id": run_id,
                "copy_started_ms": copied_ms or broker.now_ms,
                "applications": [sender.declare(root) for sender in senders],
                **settings,
            },
        )
        self.rows = {row["group_id"]: row for row in self._read("silver.delivery")}
        self.findings = defaultdict(list)
        for row in self.rows.values():
            check_counts(row)
        for row in self._read("gold.finding", code="delivery"):
            self.findings[row["group_id"]].append(row)

    def _read(self, name, **only):
        table = DOCUMENTED[name]
        values = {column: [value] for column, value in only.items()}
        return RunTables(self.run.output, self.run.run_id).read(table, only=values).to_pylist()

    def list_faults(self, name):
        """Returns the class and the count of each current finding, with a question mark if it is not proven."""
        return sorted(
            (row["class"] + "?" * (row["certainty"] != "proven"), row["record_count"])
            for row in self.findings[name]
            if row["status"] in gold.CURRENT
        )

    def list_causes(self, name):
        rows = self._read("silver.missing_send", group_id=name)
        return sorted(row["cause"] for row in rows for _ in range(row["send_count"]))

    def count(self, name):
        """Returns the counts of a producer's sends that are not 0."""
        counts = (item for item in self.rows[name].items() if item[0].startswith("input_"))
        return {
            key.removeprefix("input_").removesuffix("_count"): count
            for key, count in counts
            if count
        }

    def list_missing_ids(self, name):
        ids = (
            row["finding_id"] for row in self.findings[name] if row["class"] in ("lost", "stalled")
        )
        return sorted(
            row.id for finding_id in ids for row in self.run.affected_records(finding_id).collect()
        )
