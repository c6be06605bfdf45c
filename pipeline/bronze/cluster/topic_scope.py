"""Chooses the topics and groups of `--scope topics`, and notes the positions of the groups.

A fetch goes through these steps:

    first positions -> wait for max_delay -> the copy's time -> ends of the logs -> last positions -> read the logs

The first positions say which records are due. The last ones show whether a group has moved, forward or back.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import suppress

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.positions import ask_positions, list_visible_groups
from pipeline.bronze.inputs.fetch_notes import Failure
from pipeline.bronze.inputs.group_positions import GroupPosition
from pipeline.bronze.inputs.spark_checkpoint import UnreadableCheckpoint, read_checkpoint
from pipeline.model.errors import UsageError
from pipeline.model.redpanda import is_redpanda
from pipeline.model.text import format_span
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits
from pipeline.wire.sidecars.visit_file import Visit, VisitDoubt

LONGEST_WAIT_MS = 60_000
"""With a longer `max_delay`, a later run decides."""
_NO_TOPICS = ","
"""A list without any pattern. An empty text would select all topics."""
_NO_CLUSTER_SCOPE = (
    "--scope cluster asks for the coordinators, which cannot be checked on Redpanda. Leave out the option, or use "
    "--scope topics"
)


def require_selection(config: Config) -> None:
    has_selection = config.selection.topics or config.applications or config.gate.records.topics
    if config.is_topic_scope and not has_selection:
        raise UsageError(
            "--scope topics selects nothing. Name the topics with --topics, or declare applications in --conf."
        )


def fit_scope(config: Config, cluster_id: str | None) -> Config:
    """Returns the settings for a cluster. On Redpanda, the default is the scope `topics` with all topics."""
    if config.is_topic_scope or not is_redpanda(cluster_id):
        return config
    selection = config.selection.model_copy(update={"topics": config.selection.topics or "*"})
    return config.model_copy(update={"audit_scope": "topics", "selection": selection})


def add_scope_doubt(visit: Visit, config: Config) -> Visit:
    """Returns the visit with a doubt if the user's own settings ask for the scope `cluster` on Redpanda."""
    if config.audit_scope != "cluster" or not visit.is_redpanda:
        return visit
    return visit.with_doubts([*visit.list_doubts(), VisitDoubt(_NO_CLUSTER_SCOPE)])


class TopicScope:
    """Asks for the declared groups. Without any declaration, it asks for those that the user can see.

    On Redpanda it asks for both, because no other scope checks the undeclared groups of the selected topics there.

    Attributes:
        config: The settings, in which `selection.topics` is set.
        positions: The answers for each group, the oldest first.
    """

    def __init__(self, client: Client, config: Config) -> None:
        require_selection(config)
        self._client = client
        metadata = client.read_metadata(())
        self._brokers = metadata.brokers
        self.config = config
        groups = config.declared_groups
        if not config.applications or (
            is_redpanda(metadata.cluster_id) and config.selection.topics
        ):
            groups |= list_visible_groups(client, self._brokers)
        self.positions: dict[str, list[GroupPosition]] = {group: [] for group in sorted(groups)}
        self.ask_groups()
        self._has_chosen_topics = config.selection.topics is None
        if self._has_chosen_topics:
            topics = {*config.gate.records.topics, *self.list_declared_topics()}
            patterns = ",".join(sorted(topics)) or _NO_TOPICS
            selection = config.selection.model_copy(update={"topics": patterns})
            self.config = config.model_copy(update={"selection": selection})

    def ask_groups(self) -> None:
        answers = ask_positions(self._client, self._brokers, self.positions, self._is_selected)
        for group, position in answers.items():
            if group in self.config.declared_groups or any(map(self._is_selected, position.topics)):
                self.positions[group].append(position)
            else:
                del self.positions[group]

    def await_outputs(self, begin_stage: Callable[[str, int], None]) -> None:
        """Waits until the first positions are due, for the pipelines with a short `max_delay`."""
        delays_ms = [
            entry.max_delay
            for entry in self.config.pipelines
            if entry.group and self.positions[entry.group][0].offsets
            if entry.max_delay <= LONGEST_WAIT_MS
        ]
        if delays_ms:
            # With a larger skew, a later run decides from the stored positions.
            wait_ms = max(delays_ms) + min(self.config.clock_skew_ms, LONGEST_WAIT_MS)
            begin_stage(f"waiting {format_span(wait_ms)} for max_delay", 0)
            self._client.close()  # Brokers drop a connection that was idle for long.
            time.sleep(wait_ms / 1000)

    def list_declared_topics(self) -> set[str]:
        topics: set[str] = set()
        for entry in self.config.applications:
            topics.update(entry.inputs or self._list_inputs(entry))
            topics.update(entry.output_topics, entry.dead_letters)
        return topics

    def list_missed_inputs(self) -> Iterator[Failure]:
        """Yields the inputs that only a group's last answer has shown, after the topics were chosen."""
        if not self._has_chosen_topics:
            return
        for entry in self.config.applications:
            if entry.inputs or not entry.group:
                continue
            first, *_, last = self.positions[entry.group]
            reason = "its group had no offset for it"
            if first.failure:
                reason = (
                    f"the coordinator did not show the topics of its group, because {first.failure}"
                )
            cause = f"when the fetch began, {reason}. Run the command again, or declare `inputs`"
            for topic in sorted(last.topics):
                if not self._is_selected(topic):
                    yield Failure(topic=topic, partition=None, cause=cause)

    def _is_selected(self, topic: str) -> bool:
        return fits(topic, self.config.selection.topics or "*")

    def _list_inputs(self, entry: DeclaredApplication) -> Iterator[str]:
        if entry.group:
            yield from self.positions[entry.group][0].topics
        elif entry.checkpoint and entry.checkpoint.target:
            with suppress(UnreadableCheckpoint):  # The detector `spark_checkpoint` reports it.
                yield from sorted(read_checkpoint(entry.checkpoint.target).topics)
