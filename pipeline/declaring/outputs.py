"""Finds the topics that a group writes: by its transactions, or else by the ids that they share with its input."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from functools import cache, partial
from typing import NamedTuple

from pipeline.declaring.filters import Link, find_link
from pipeline.declaring.groups import Group, is_changelog
from pipeline.declaring.links import list_shared
from pipeline.declaring.records import Stretch, TopicReader
from pipeline.declaring.samples import Sample, split_words, take_sample
from pipeline.model.errors import AuditError

_MAX_CANDIDATES = 100
"""Of more topics, only those that are named like a group are tried as its output."""
_COMMON_WORDS = {"app", "application", "connect", "consumer", "group", "service", "sink", "stream"}


class GroupOutputs(NamedTuple):
    """What the samples show of a group.

    Attributes:
        links: One for each entry that it needs.
        unlinked: Its outputs that share no id with its input.
        candidates: Topics that have the ids of its input, although nothing shows that it writes them.
    """

    group: Group
    inputs: Sequence[Sample]
    links: Sequence[Link]
    unlinked: Sequence[Sample]
    candidates: Sequence[str]


class OutputFinder:
    """Takes all groups and user topics of a run. It reads the end of each topic at most once.

    Attributes:
        problems: Why a topic that was sampled cannot be read, or decoded.
        writers: The groups whose transactions write each topic.
    """

    def __init__(self, reader: TopicReader, groups: Sequence[Group], topics: Iterable[str]) -> None:
        self.problems: dict[str, str] = {}
        self.writers: dict[str, list[str]] = {}
        self._plain_readers: dict[str, list[str]] = defaultdict(list)
        for group in groups:
            for topic in group.outputs:
                self.writers.setdefault(topic, []).append(group.name)
            for topic in () if group.outputs else group.inputs:
                self._plain_readers[topic].append(group.name)
        self._reader = reader
        self._candidates = sorted(
            topic for topic in topics if topic not in self.writers and not is_changelog(topic)
        )
        self._sample_candidate = cache(self._sample_output)

    def find(self, group: Group) -> GroupOutputs:
        inputs = [
            self._sample(topic, partial(self._reader.read_input, topic, group.positions))
            for topic in group.inputs
        ]
        if not group.outputs:
            return self._guess(group, inputs)
        links, unlinked = [], []
        for output in map(self._sample_output, group.outputs):
            if link := _link_inputs(group, inputs, output):
                links.append(link)
            else:
                unlinked.append(output)
        return GroupOutputs(group, inputs, _add_up_outputs(group, links), unlinked, ())

    def _guess(self, group: Group, inputs: Sequence[Sample]) -> GroupOutputs:
        """Looks among the topics that no transaction of a group writes, first among those that are named like it."""
        read = {key.topic for key in group.positions}
        others = [topic for topic in self._candidates if topic not in read]
        named = [topic for topic in others if _list_stems(topic) & _list_stems(group.name)]
        links = [link for link in self._link_all(group, inputs, named) if link.counts.delay_ms >= 0]
        is_chance = False
        if not links and len(others) <= _MAX_CANDIDATES:
            links = self._link_all(group, inputs, others)
            links = [link for link in links if link.counts.delay_ms > 0]
            # A topic with further ids gets its records from elsewhere.
            is_chance = any(link.is_by_counter or link.counts.stray_count for link in links)
        topics = [link.outputs.topics[0] for link in links]
        if len(topics) == 1 and not is_chance and self._is_likely_writer(group, topics[0]):
            return GroupOutputs(group, inputs, links, (), ())
        return GroupOutputs(group, inputs, (), (), topics)

    def _is_likely_writer(self, group: Group, topic: str) -> bool:
        """Any reader of the input may have written a topic with its ids. The input's own name tells none apart."""
        readers = {name for own in group.inputs for name in self._plain_readers[own]}
        stems = _list_stems(topic).difference(*map(_list_stems, group.inputs))
        fitting = {name for name in readers if stems & _list_stems(name)}
        return (fitting or readers) == {group.name}

    def _link_all(
        self, group: Group, inputs: Sequence[Sample], topics: Sequence[str]
    ) -> list[Link]:
        links = (_link_inputs(group, inputs, self._sample_candidate(topic)) for topic in topics)
        return [link for link in links if link]

    def _sample_output(self, topic: str) -> Sample:
        return self._sample(topic, partial(self._reader.read_output, topic))

    def _sample(self, topic: str, read: Callable[[], list[Stretch]]) -> Sample:
        try:
            sample = take_sample(topic, read(), self._reader.choose_decoders(topic))
        except AuditError as error:
            sample = Sample((topic,), problem=str(error))
        if sample.problem:
            self.problems[topic] = sample.problem
        return sample


def _list_stems(name: str) -> set[str]:
    return {word.removesuffix("s") for word in split_words(name) if word[2:]} - _COMMON_WORDS


def _link_inputs(group: Group, inputs: Sequence[Sample], output: Sample) -> Link | None:
    """Takes the input that explains most of the output, and the others that explain further parts of it.

    The second side of a join has the ids of the first, but gives no output of its own.
    """
    links = [link for own in inputs if (link := find_link(group, own, output))]
    links.sort(key=lambda link: ("." in link.by.input, len(_list_ids(link))), reverse=True)
    if not links:
        return None
    united, *others = links
    for link in others:
        if link.by == united.by and _list_ids(link).isdisjoint(_list_ids(united)):
            united = find_link(group, united.inputs + link.inputs, output) or united
    return united


def _add_up_outputs(group: Group, links: Sequence[Link]) -> list[Link]:
    """Outputs that divide an input among themselves share an entry."""
    united: list[Link] = []
    for link in links:
        for number, other in enumerate(united):
            is_alike = (link.by, link.inputs.topics) == (other.by, other.inputs.topics)
            if is_alike and _list_ids(link).isdisjoint(_list_ids(other)):
                outputs = other.outputs + link.outputs
                if both := find_link(group, link.inputs, outputs):
                    united[number] = both
                    break
        else:
            united.append(link)
    return united


def _list_ids(link: Link) -> set[int]:
    return list_shared(link.inputs, link.outputs, link.by)
