"""The committed offsets that the group coordinators served during a fetch, as `copy.json` stores them."""

from collections.abc import Callable
from typing import Annotated, NamedTuple

from pydantic import BaseModel, Field

NO_OFFSET = -1
"""The coordinator answered without an error, and has no offset."""
PartitionNumber = Annotated[int, Field(ge=0, lt=1 << 31)]
_Offset = Annotated[int, Field(ge=NO_OFFSET, lt=1 << 63)]


class OffsetAnswers(NamedTuple):
    """What a coordinator served for one group and partition. None is an error, such as UNSTABLE_OFFSET_COMMIT.

    Attributes:
        first, second: Two answers from before the logs were read.
        last: An answer from after that.
    """

    first: _Offset | None
    second: _Offset | None
    last: _Offset | None

    @property
    def lasting(self) -> int | None:
        """The offset that both early answers give, if they agree."""
        return self.first if self.first == self.second else None


GroupAnswers = dict[str, dict[PartitionNumber, OffsetAnswers]]
"""By topic and partition. For a fetched partition that is absent here, the coordinator had no offset."""


class CoordinatorAnswers(BaseModel, frozen=True):
    """The answers of the coordinator of one partition of `__consumer_offsets`.

    Attributes:
        leader_epoch: The partition had it from before the first answer until after the second.
        end_before: The high watermark before the first answer.
        end_after: The log end offset after the second answer.
        groups: The groups that answered both times.
        unanswered_groups: The other groups that the coordinator listed.
        has_all_groups: The coordinator had loaded its log, and no ACL can have hidden a group from its list.
        is_log_read_anew: This fetch has kept no batch of the partition from an earlier one.
    """

    leader_epoch: Annotated[int, Field(ge=-1, lt=1 << 31)]
    end_before: _Offset
    end_after: _Offset
    groups: dict[str, GroupAnswers]
    unanswered_groups: list[str] = []
    has_all_groups: bool = False
    is_log_read_anew: bool = False

    def redact(
        self, rename_topic: Callable[[str], str], rename_group: Callable[[str], str]
    ) -> CoordinatorAnswers:
        groups = {
            rename_group(group): {rename_topic(topic): rows for topic, rows in topics.items()}
            for group, topics in self.groups.items()
        }
        unanswered = list(map(rename_group, self.unanswered_groups))
        return self.model_copy(update={"groups": groups, "unanswered_groups": unanswered})
