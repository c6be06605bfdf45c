"""The commands of Kafka's tools for groups. A streams group (KIP-1071) has a tool of its own."""

from typing import NamedTuple

from pipeline.model.advice import Step, format_option, make_command
from schemas.codes import GroupProtocol


class GroupTool(NamedTuple):
    """The tool that accepts a group."""

    group_id: str
    group_protocol: str | None

    @property
    def name(self) -> str:
        return "kafka-streams-groups.sh" if self._is_streams else "kafka-consumer-groups.sh"

    @property
    def _is_streams(self) -> bool:
        return self.group_protocol == GroupProtocol.STREAMS

    def describe_offsets(self) -> Step:
        """Without --verbose, the tool for streams groups prints only the lag."""
        return self._call("--describe --verbose" if self._is_streams else "--describe")

    def describe_members(self) -> Step:
        return self._call("--describe --members --verbose")

    def restore_offset(self, topic: str, partition: int, offset: int) -> Step:
        """Commits for a group that was deleted. The tool for streams groups cannot do that."""
        action = f"--reset-offsets {format_option('--topic', topic)}:{partition} --to-offset {offset} --execute"
        return self._replace(group_protocol=None)._call(action)._replace(is_irreversible=True)

    def delete_offsets(self, topic: str) -> Step:
        option = "--input-topic" if self._is_streams else "--topic"
        step = self._call(f"--delete-offsets {format_option(option, topic)}")
        return step._replace(is_irreversible=True)

    def _call(self, action: str) -> Step:
        return make_command(self.name, action, format_option("--group", self.group_id))
