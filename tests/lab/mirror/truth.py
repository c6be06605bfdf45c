"""Holds a run of `mirror` against what two plain consumers have seen in the scenario."""

import json
from pathlib import Path

from tests.lab.mirror.scenario import GROUP, TARGETS


def read_seen(recording, name):
    return json.loads((recording / f"{name}.json").read_text())


def list_faults(source, target):
    """Returns the effect, topic and offset of each faulty record, up to the last record that both have."""
    faults = set()
    for topic, name in TARGETS.items():
        if topic == "prices":
            continue  # It is compacted, and has no fault.
        originals = {value: offset for offset, value in source["records"][topic]}
        copies = target["records"][name]
        last_copy = max(offset for offset, value in copies if value in originals)
        copied = set()
        for offset, value in copies:
            if value.startswith("aborted") and offset < last_copy:
                faults.add(("aborted", name, offset))
            elif originals.get(value) in copied:
                faults.add(("repeated", name, offset))
            elif value in originals:
                copied.add(originals[value])
        missing = set(originals.values()) - copied
        faults |= {("lost", topic, at) for at in missing if min(copied) < at < max(copied)}
    return faults


def check_run(run, source, target):
    """Returns the faults."""
    faults = {
        (row.effect, row.topic, offset)
        for row in run.affected_ranges.itertuples()
        for offset in range(row.first_offset, row.last_offset + 1)
        if row.effect != "lost" or offset in dict(source["records"][row.topic])
    }
    assert faults == list_faults(source, target)
    assert set(run.findings.certainty) == {"proven"}
    assert set(run.partitions.status) == {"compared"}
    assert set(run.offsets.topic) == source["offsets"].keys()
    for row in run.offsets.itertuples():
        processed, unprocessed = split_values(source, row.topic, source["offsets"][row.topic])
        _, received = split_values(target, row.target_topic, row.resume_offset)
        assert (row.placement, received[: len(unprocessed)]) == ("exact", unprocessed)
        _, translated = split_values(target, row.target_topic, target["offsets"][row.target_topic])
        assert row.repeated_count == sum(value in processed for value in translated)
        line = f"{row.target_topic},0,{row.resume_offset}\n"
        assert line in Path(run.resume_files[GROUP]).read_text()
    return faults


def split_values(seen, topic, offset):
    """Returns the values before an offset, and those from it on."""
    records = seen["records"][topic]
    return [value for at, value in records if at < offset], [
        value for at, value in records if at >= offset
    ]
