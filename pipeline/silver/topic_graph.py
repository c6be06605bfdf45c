"""Says where records can flow: from topics to the groups that read them, and on to the topics that these write.

    orders -> billing -> invoices
                      -> retries -> billing-retry -> invoices
                      -> dead-letters

A record that `billing` has committed may still reach `invoices` through `retries`, so that topic is a detour. Nobody
reads `dead-letters`, so it is none. Counts, pipelines and record rules all ask here before they prove a loss.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterable
from enum import Enum, auto
from typing import NamedTuple

from pipeline.bronze.inputs.store_folder import CHANGELOG_SUFFIX
from pipeline.model.query import Query, Select, Span


class Detour(Enum):
    """Why a record in one of a group's topics may still reach its outputs."""

    LOOP = auto()
    """The group reads the topic itself."""
    STORE = auto()
    """The topic may be the changelog of a state store. Its name is enough for that, because it only prevents proofs."""
    RELAY = auto()
    """The transactions of other groups lead from the topic to the outputs."""
    UNKNOWN_READER = auto()
    """It leads to a group whose output the logs do not show, such as one that commits outside transactions."""


class _Edge(NamedTuple):
    copy: int
    group_id: str
    role: str
    topic: str


_EDGES = Query(_Edge, "SELECT * FROM {group_topic}", needs=("group_topic",))
_ASSIGNED_INPUTS = Query(
    _Edge,
    """
    WITH assigned AS (
        SELECT copy, group_id, explode(coalesce(
            flatten(subtopologies.source_topics),
            transform(flatten(members.assignment), part -> coalesce(part.topic, part.topic_id))
        )) AS name
        FROM {group_metadata} JOIN {replica} USING (replica_id) WHERE is_replayed
    )
    SELECT DISTINCT copy, group_id, 'input' AS role, coalesce(topic, name) AS topic
    FROM assigned LEFT JOIN (SELECT DISTINCT copy, topic, topic_id AS name FROM {replica}) USING (copy, name)""",
    needs=("group_metadata",),
    span=Span.NIGHTS,
)
"""The reader of a retry topic has no commit until it has delivered its first record. Only its assignment shows it."""


class TopicGraph:
    """The graph of one copy. It needs the ledger. Get it from `Facts.get_topic_graph`."""

    def __init__(self, select: Select, copy: int) -> None:
        self._select = select
        self._copy = copy
        self._inputs: dict[str, set[str]] = defaultdict(set)
        self._outputs: dict[str, set[str]] = defaultdict(set)
        self._readers: dict[str, set[str]] = defaultdict(set)
        self._writers: dict[str, set[str]] = defaultdict(set)
        self._has_assignments = False
        for edge in self._read(_EDGES):
            if edge.role == "input":
                self._inputs[edge.group_id].add(edge.topic)
                self._readers[edge.topic].add(edge.group_id)
            else:
                self._outputs[edge.group_id].add(edge.topic)
                self._writers[edge.topic].add(edge.group_id)

    def get_inputs(self, group: str) -> set[str]:
        """Returns the topics for which a group has committed offsets."""
        return self._inputs.get(group, set())

    def get_outputs(self, group: str) -> set[str]:
        """Returns the topics that the producers of its transactions have written."""
        return self._outputs.get(group, set())

    def find_detours(self, group: str, outputs: Collection[str]) -> dict[str, Detour]:
        """Returns the topics that a group writes, and through which a record can still arrive in some outputs."""
        detours = {}
        for topic in sorted(self.get_outputs(group)):
            if topic in self.get_inputs(group):
                detours[topic] = Detour.LOOP
            elif topic.endswith(CHANGELOG_SUFFIX):
                detours[topic] = Detour.STORE
            elif topic not in outputs and (detour := self._follow(topic, outputs)):
                detours[topic] = detour
        return detours

    def writes_directly(self, group: str, outputs: Collection[str]) -> bool:
        """Whether a group's transactions write some outputs, and no record can arrive there later."""
        is_writer = not self.get_outputs(group).isdisjoint(outputs)
        return is_writer and not self.find_detours(group, outputs)

    def list_direct_writers(self, outputs: Collection[str]) -> list[str]:
        return [group for group in sorted(self._outputs) if self.writes_directly(group, outputs)]

    def find_upstream(self, group: str) -> set[str]:
        """Returns the inputs of a group, and the topics from which any number of other groups make them."""

        def list_sources(topic: str) -> set[str]:
            return {source for writer in self._writers[topic] for source in self.get_inputs(writer)}

        return set(_walk(self.get_inputs(group), list_sources))

    def find_linked(
        self, topics: Collection[str], more_links: Iterable[set[str]]
    ) -> dict[str, str]:
        """Returns all topics that are linked to some topics, each with the nearest of these.

        A group with an output links all its topics. The direction does not matter: of two outputs that are compared
        with one input, one may feed the other.
        """
        links = [outputs | self.get_inputs(group) for group, outputs in self._outputs.items()]
        links += more_links
        links_of: dict[str, set[int]] = defaultdict(set)
        for number, link in enumerate(links):
            for topic in link:
                links_of[topic].add(number)
        followed: set[int] = set()

        def list_neighbours(topic: str) -> set[str]:
            new_numbers = links_of[topic] - followed
            followed.update(new_numbers)
            return {neighbour for number in new_numbers for neighbour in links[number]}

        return _walk(topics, list_neighbours)

    def _follow(self, start: str, outputs: Collection[str]) -> Detour | None:
        def list_targets(topic: str) -> set[str]:
            return {
                target for reader in self._readers[topic] for target in self.get_outputs(reader)
            }

        self._add_assigned_readers()
        downstream = _walk([start], list_targets)
        if any(topic in outputs for topic in downstream):
            return Detour.RELAY
        readers = {reader for topic in downstream for reader in self._readers[topic]}
        return None if all(map(self.get_outputs, readers)) else Detour.UNKNOWN_READER

    def _add_assigned_readers(self) -> None:
        """Most applications write only their outputs, so this query waits until it is needed."""
        if not self._has_assignments:
            for edge in self._read(_ASSIGNED_INPUTS):
                self._readers[edge.topic].add(edge.group_id)
            self._has_assignments = True

    def _read(self, query: Query[_Edge]) -> list[_Edge]:
        return [edge for edge in self._select(query) if edge.copy == self._copy]


def _walk(starts: Collection[str], list_next: Callable[[str], set[str]]) -> dict[str, str]:
    """Returns the starts and all topics that can be reached from them, each with the nearest start."""
    origins = {topic: topic for topic in starts}
    pending = deque(sorted(starts))
    while pending:
        topic = pending.popleft()
        for neighbour in sorted(list_next(topic) - origins.keys()):
            origins[neighbour] = origins[topic]
            pending.append(neighbour)
    return origins
