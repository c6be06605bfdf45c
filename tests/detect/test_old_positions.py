"""Where the range of `committed_offset/regressed` begins. All cases share each query."""

from pipeline.detect import committed_offset
from tests.detect.given_facts import for_cases, give_tables, list_bounds, make_facts
from tests.detect.given_offsets import FOLLOWER_ID, LOGS, REPLICAS, commit, generation
from tests.support.shared_fixtures import shared_fixture

NARROW = [(3960, 3999)]
WIDE = [(0, 3999)]
HANDED_OVER = [(3920, "a"), (3960, "a"), (4000, "b")]


def list_commits(history, **changes):
    """Takes pairs of an offset and the member that owned the partition. The records are at 0, 10, 20 and so on."""
    rows = []
    for number, (offset, member) in enumerate(history):
        row = commit(
            10 * number,
            offset,
            is_transactional=False,
            previous_is_transactional=False,
            previous_committed_offset=rows[-1]["committed_offset"] if rows else None,
            ownership={None: "unknown", "": "unowned"}.get(member, "owned"),
            owner_member_id=member or None,
            group_member_count=2,
        )
        rows.append(row | changes)
    return rows


def list_members(*member_ids):
    return [{"member_id": member_id} for member_id in member_ids]


@shared_fixture
def bounds(commits, group_record):
    select = give_tables(
        committed_offset=commits,
        group_metadata=[generation(**{"offset": 1} | group_record)],
        replica=REPLICAS,
        partition_txn=(),
    )
    (finding,) = committed_offset.find(make_facts(select, LOGS))
    return list_bounds(finding)


def followed_by(*later, **changes):
    return list_commits([*HANDED_OVER, *later], **changes), {}


def at_the_end(**group_record):
    return list_commits([*HANDED_OVER, (3960, "a")]), {"offset": 31} | group_record


CASES = {
    "another member goes on": (*followed_by((3960, "a"), (4000, "c")), NARROW),
    "the member goes on": (*followed_by((3960, "a"), (4000, "a")), WIDE),
    "nobody owns it at the next commit": (*followed_by((3960, "a"), (4000, "")), NARROW),
    "the next owner is unknown": (*followed_by((3960, "a"), (4000, None)), WIDE),
    "the owner is unknown": (*followed_by((3960, None), (4000, "")), WIDE),
    "an old commit with a new member id": (*followed_by((3960, "c"), (4000, "d")), NARROW),
    "the lowest commit again": (*followed_by((3920, "c"), (4000, "d")), WIDE),
    "the member went on from its own commit": (*followed_by((3970, "a"), (4000, "c")), NARROW),
    "the member itself went back": (*followed_by((3970, "b"), (4000, "c")), [(3970, 3999)]),
    "the member went back to the lowest commit": (*followed_by((3920, "b"), (4000, "c")), WIDE),
    "a new position of a new member": (*followed_by((3970, "c"), (4000, "d")), WIDE),
    "transactions": (
        *followed_by(
            (3960, "a"), (4000, "c"), is_transactional=True, previous_is_transactional=True
        ),
        WIDE,
    ),
    "the cleaner has removed the earlier commits": (
        list_commits([(4000, "b"), (3960, "a"), (4000, "c")]),
        {},
        WIDE,
    ),
    "the group becomes empty": (*at_the_end(member_count=0), NARROW),
    "the group was empty before": (*at_the_end(member_count=0, offset=29), WIDE),
    "another group becomes empty": (*at_the_end(member_count=0, group_id="stock"), WIDE),
    "only a follower has that record": (*at_the_end(member_count=0, replica_id=FOLLOWER_ID), WIDE),
    "a generation without the member": (*at_the_end(members=list_members("b")), NARROW),
    "a generation with the member": (*at_the_end(members=list_members("a", "b")), WIDE),
    "a generation with unknown members": (*at_the_end(), WIDE),
    "the member's tombstone": (
        *at_the_end(record_type=5, member_count=None, member_id="a", value_version=None),
        NARROW,
    ),
    "the member's record": (*at_the_end(record_type=5, member_count=None, member_id="a"), WIDE),
    "another member's tombstone": (
        *at_the_end(record_type=5, member_count=None, member_id="b", value_version=None),
        WIDE,
    ),
}


@for_cases(("commits", "group_record", "expected"), CASES)
def test_a_range_is_narrow_only_after_an_old_position(bounds, expected):
    assert bounds == expected
