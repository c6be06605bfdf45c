"""Asks a cluster for its groups, if it does not let this user read `__consumer_offsets`."""

from collections.abc import Collection

from pydantic import BaseModel

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.messages import (
    ListedGroup,
    Metadata,
    Refusal,
    Unreachable,
    UnsupportedRequest,
)
from pipeline.bronze.cluster.positions import ask_positions
from pipeline.bronze.inputs.group_positions import GroupPosition
from pipeline.model.redpanda import is_redpanda
from pipeline.settings.patterns import fits, split
from schemas.codes import OFFSETS_TOPIC

_WILDCARDS = frozenset("*?[")


class AskedGroups(BaseModel):
    """The answers to ListGroups and OffsetFetch. The groups of `unlisted_brokers` may be missing."""

    listed: dict[str, ListedGroup] = {}
    unlisted_brokers: list[int] = []
    positions: dict[str, GroupPosition] = {}


def shows_offsets_topic(client: Client, metadata: Metadata) -> bool:
    """DescribeProducers needs the same permission as a fetch. Any other failure is left to the fetch."""
    if is_redpanda(metadata.cluster_id):
        return False  # No fetch reads that topic there.
    logs = [log for log in metadata.partitions.values() if log.topic == OFFSETS_TOPIC]
    for log in logs:
        if log.leader is not None:
            try:
                answer = client.describe_producers(log.leader, [log]).get(log.key)
            except Unreachable, UnsupportedRequest:
                break
            return not (isinstance(answer, Refusal) and answer.is_missing_right)
    return bool(logs)


def list_groups(client: Client, patterns: str | None) -> AskedGroups:
    """Returns the selected groups that the user may describe, without their positions."""
    groups = AskedGroups()
    for broker in client.read_metadata(()).brokers:
        try:
            answer = client.list_groups(broker)
        except Unreachable, UnsupportedRequest:
            answer = None
        if answer is None or isinstance(answer, Refusal):
            groups.unlisted_brokers.append(broker)
        else:
            groups.listed |= {
                name: row for name, row in answer.items() if fits(name, patterns or "*")
            }
    return groups


def ask_groups(client: Client, patterns: str | None, further_names: Collection[str]) -> AskedGroups:
    """A group that `patterns` names in full is asked for even if no broker lists it."""
    groups = list_groups(client, patterns)
    named = filter(_WILDCARDS.isdisjoint, split(patterns or ""))
    names = {*groups.listed, *named, *further_names}
    groups.positions = ask_positions(client, client.read_metadata(()).brokers, names)
    return groups
