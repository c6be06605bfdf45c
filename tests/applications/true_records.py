"""Checks the ranges of a finding against the ids in the payloads of a recording, which kafka-python decodes."""

import re
from collections import Counter, defaultdict

from kafka.record import MemoryRecords


def read_ids(logs, topic):
    """Returns the ids of the committed records and of the aborted ones, each by topic, partition and offset."""
    committed, aborted = {}, {}
    for folder in logs.glob(f"*/{topic}-[0-9]"):
        pending = defaultdict(dict)
        batches = MemoryRecords(b"".join(log.read_bytes() for log in sorted(folder.glob("*.log"))))
        while batch := batches.next_batch():
            for record in batch:
                if batch.is_control_batch:
                    (aborted if record.abort else committed).update(
                        pending.pop(batch.producer_id, {})
                    )
                else:
                    ids = pending[batch.producer_id] if batch.is_transactional else committed
                    ids[topic, int(folder.name[-1]), record.offset] = re.search(
                        rb"\d+", record.value
                    )[0]
    return committed, aborted


def check_ranges(logs, finding):
    """The ranges hold all damage of the group that the logs still have, and an exact one holds nothing else."""
    inputs, aborted = read_ids(logs, f"{finding.group_id}-in")
    outputs, _ = read_ids(logs, f"{finding.group_id}-out")
    copies = Counter(outputs.values())
    ((topic, effect),) = {(part.topic, part.effect) for part in finding.ranges}
    if topic.endswith("-out"):
        firsts = {outputs[place]: place for place in sorted(outputs, reverse=True)}
        records, damaged = outputs, outputs.keys() - firsts.values()
    elif effect == "aborted":
        records, damaged = inputs | aborted, {place for place in aborted if copies[aborted[place]]}
    else:
        records, damaged = inputs, {place for place in inputs if copies[inputs[place]] != 1}
    named = set()
    for part in finding.ranges:
        places = {(*part[:2], offset) for offset in range(part.first_offset, part.last_offset + 1)}
        assert not part.is_exact or places & records.keys() <= damaged, part
        assert part.record_count in (None, len(places & damaged)), part
        named |= places
    assert damaged
    assert damaged <= named, finding.ranges
