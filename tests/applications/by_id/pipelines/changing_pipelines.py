"""Simulated pipelines whose ids repeat, whose input gets more partitions, or whose output is compacted."""

from functools import partial

from tests.applications.by_id.pipelines.simulated_pipelines import Pipeline


class Changing(Pipeline):
    """Has one kind of `fault` or none, because a loss and a duplicate of the same id cancel each other."""

    def __init__(self, broker, name, kind, fault=None):
        super().__init__(broker, name, kind)
        self.fault = fault

    def damage(self, records):
        chosen = self.rng.choice(records)
        if self.fault == "lost":
            return [record for record in records if record != chosen]
        return [*records, chosen] if self.fault else records

    def begin_day(self):
        """Follows an audit."""

    def list_excused(self):
        """Returns the records whose fault no audit has to find."""
        return set()


class SharedIds(Changing):
    """Most keys are those of a few customers, in all partitions. Without a known start, a loss is only a doubt."""

    def declare(self, spark, root):
        return super().declare(spark, root) | {"starts": "earliest"}

    def identify(self, record):
        return f"customer {record[2] % 3}" if record[2] % 5 else str(record)


class RareSharedIds(Changing):
    """Only two records have the same id, and either of them is the first to be repeated."""

    def identify(self, record):
        return "shared" if record[2] == 1 else str(record)

    def damage(self, records):
        shared = [record for record in self.rows if record[2] == 1]
        return [*records, self.rng.choice(shared)] if len(shared) == 2 else super().damage(records)


class Growing(Changing):
    """With a fault, it skips the first records of each new partition. Retention has cut its output."""

    def begin_day(self):
        key = self.add_partition()
        self.run(lambda records: [row for row in records if not (self.fault and row[:2] == key)])
        self.broker.log_starts |= dict.fromkeys(self.outputs, 1)


class Compacted(Changing):
    """The cleaner removes batches that an audit has seen. As after a fetch, the copy keeps their headers."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.removed = set()
        self._excused = set()

    def begin_day(self):
        self._excused = set(self.passed_ms)
        for key in self.outputs:
            batches = self.broker.logs[key]
            self.removed.update(self.rng.sample(batches, len(batches) // 2))

    def list_excused(self):
        return self._excused

    def offer_payloads(self, plan):
        keys = {log.replica_id: (log.topic, log.partition) for log in plan.replicas}
        for file in plan.files:
            if (key := keys.get(file.replica_id)) in self.outputs:
                left = [
                    batch.content for batch in self.broker.logs[key] if batch not in self.removed
                ]
                plan.payload_readers[file.path] = partial(serve, left)


def serve(batches, _first_offset, _reader_count):
    return iter(batches)
