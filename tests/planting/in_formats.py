"""Plants formats that prove a newer version into the log of an older one (`version_inferred`)."""

import struct

from tests.planting.expected import expect
from tests.planting.in_offsets import find_commits
from tests.planting.transactions import Coordinator
from tests.support import builders
from tests.support.texts import NamesNumbers

PROVEN = {"severity": "info", "certainty": "proven"}


def _upgrade_last_txn(logs):
    """Writes a transaction as transaction.version 1 does. Returns its log and its first offset."""
    with Coordinator(logs) as coordinator:
        for state in coordinator.last_txn:
            coordinator.change(state, version=1)
    log = coordinator.rows[state.partition]
    return log, log[coordinator.last_txn[0].index].base_offset


def transaction_version(logs):
    """transaction.version is raised to 1 before an id's last transaction."""
    _upgrade_last_txn(logs)
    return expect("version_inferred/transaction_version", title=NamesNumbers("1"), **PROVEN)


def broker_version(logs):
    """A coordinator record has a format that only Kafka 4.0 or later writes."""
    log, offset = _upgrade_last_txn(logs)
    return log.expect(
        "version_inferred/broker_version", first_offset=offset, title=NamesNumbers("4.0"), **PROVEN
    )


def group_coordinator(logs):
    """A group's last offset is committed through the newer group coordinator."""
    log, commits = find_commits(logs)
    row = log[commits[-1]]
    key, old_value = row.record()
    offset = struct.unpack_from(">q", old_value, 2)[0]
    value = builders.offset_value(
        offset, version=4, commit_ms=row.time_ms, topic_id=bytes(range(16))
    )
    log[commits[-1]] = row.with_record(key, value)
    log.save()
    return log.expect("version_inferred/group_coordinator", first_offset=row.base_offset, **PROVEN)
