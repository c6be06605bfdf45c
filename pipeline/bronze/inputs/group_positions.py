"""How far consumer groups had read when their coordinators were asked, as `copy.json` stores it."""

from collections.abc import Callable
from typing import Annotated

from pydantic import BaseModel, Field

from pipeline.bronze.inputs.served_offsets import PartitionNumber
from pipeline.model.text import sanitise

_Long = Annotated[int, Field(ge=0, lt=1 << 63)]


class GroupPosition(BaseModel, frozen=True):
    """The answer to OffsetFetch for one group. It leaves out the topics that the user may not describe.

    Attributes:
        asked_ms: The group had reached the offsets by this time, on the clock of the machine that asked.
        offsets: By topic and partition.
        unstable: The partitions for which a commit was in progress at every attempt, by topic.
        failure: Why the group has no answer. It names no group, topic or host.
    """

    asked_ms: _Long
    offsets: dict[str, dict[PartitionNumber, _Long]] = {}
    unstable: dict[str, list[PartitionNumber]] = {}
    failure: str | None = None

    @property
    def topics(self) -> set[str]:
        return {*self.offsets, *self.unstable}

    def explain_unknown(self) -> str | None:
        """Says why the answer does not show how far the group has read."""
        if self.failure:
            return sanitise(f"its offsets could not be read, because {self.failure}")
        if self.unstable:
            return sanitise(
                f"its offsets for {min(self.unstable)} could not be read, because a commit stayed in progress "
                "(UNSTABLE_OFFSET_COMMIT). That is normal while its transaction is open. If it outlasts the "
                "transaction's timeout, ask an administrator to look for a hanging transaction"
            )
        if not self.offsets:
            return (
                "it does not exist, or has no committed offset for a topic that this user can see"
            )
        return None

    def redact(self, rename: Callable[[str], str]) -> GroupPosition:
        changes = {
            "offsets": {rename(topic): rows for topic, rows in self.offsets.items()},
            "unstable": {rename(topic): rows for topic, rows in self.unstable.items()},
        }
        return self.model_copy(update=changes)
