"""Each condition and key of the SQL behind `served_offset`. All cases share each query."""

from pipeline.bronze.inputs.served_offsets import NO_OFFSET
from pipeline.detect.served_offsets.comparison import (
    _RACES,
    count_uncompared_offsets,
    find_differences,
)
from pipeline.detect.served_offsets.later_use import _SEQUELS
from schemas.codes import OFFSETS_TOPIC
from tests.detect.given_facts import for_cases, give_tables, make_facts, make_log
from tests.detect.given_offsets import (
    FOLLOWER_ID,
    KEY,
    OFFSETS_ID,
    ORDERS,
    OTHER_COPY,
    OTHER_COPY_ID,
    OTHER_GROUP_KEYS,
    OTHER_KEYS,
    OTHER_PARTITION,
    OTHER_PARTITION_ID,
    REPLICAS,
    commit,
    generation,
    make_fetch,
    period,
    serve,
)
from tests.support.shared_fixtures import shared_fixture

LOGGED = commit(10, 80)
ABORTED = commit(12, 81, "aborted")


def compare(groups, commits=(LOGGED,), *, periods=(), complete_from=0, others=(), **answers):
    """Returns the logged and the served offset of each difference, and how many offsets were not compared."""
    offsets = make_log(OFFSETS_ID, OFFSETS_TOPIC, complete_from=complete_from)
    facts = make_facts(
        give_tables(committed_offset=commits, group_period=periods),
        [ORDERS, offsets, OTHER_PARTITION, OTHER_COPY],
        log_dirs=[make_fetch(groups, **answers), *others],
    )
    differences = [(row.logged_offset, row.served_offset) for row in find_differences(facts)]
    return differences, count_uncompared_offsets(facts)


@shared_fixture
def comparison(groups, given):
    return compare(groups, **given)


def differ(logged, served):
    return [(logged, served)], 0


def followed_by(*commits):
    return {"commits": [LOGGED, *commits]}


QUIET = [], 0
NOT_COMPARED = [], 1
FORGOTTEN = differ(80, NO_OFFSET)
PLAIN = {"is_transactional": False, "marker_offset": None}
STOCK = commit(12, 90, group_id="stock")
CLEANED = {"complete_from": 11, "has_grown": True}
"""The cleaner has passed the commit, and the log grew during the fetch."""
RUNNING = CLEANED | {"periods": [period()]}

WHICH_RECORD = {
    "equal": (serve(80), {}, QUIET),
    "higher by one": (serve(81), {}, differ(80, 81)),
    "lower by one": (serve(79), {}, differ(80, 79)),
    "a later, lower commit": (serve(80), followed_by(commit(12, 79)), differ(79, 80)),
    "an abort that is not served": (serve(80), followed_by(ABORTED), QUIET),
    "an abort that is served": (serve(81), followed_by(ABORTED), differ(80, 81)),
    "only an abort, which is served": (serve(81), {"commits": [ABORTED]}, differ(NO_OFFSET, 81)),
    "only an abort of another offset": (serve(82), {"commits": [ABORTED]}, QUIET),
    "a tombstone": ({}, followed_by(commit(12, None, "deleted")), QUIET),
    "a tombstone not yet applied": (serve(80), followed_by(commit(12, None, "deleted")), QUIET),
    "a negative commit": ({}, followed_by(commit(12, -2)), QUIET),
    **{
        f"a commit with another {name}": (
            serve(81),
            followed_by(commit(12, 90, **{name: OTHER_KEYS[name]})),
            differ(80, 81),
        )
        for name in ("copy", "offsets_partition", "topic", "partition")
    },
    "a second group that is right": (
        serve(81) | {"stock": serve(90)["billing"]},
        followed_by(STOCK),
        differ(80, 81),
    ),
    "a second group that has not answered": (
        serve(81),
        followed_by(STOCK) | {"unanswered_groups": ["stock"]},
        ([(80, 81)], 1),
    ),
}
WHICH_ANSWER = {
    "two different answers": (serve(81, second=80), {}, NOT_COMPARED),
    "an error": (serve(81, first=None), {}, NOT_COMPARED),
    "a group that is not listed": ({}, {}, FORGOTTEN),
    "a group that may be hidden": ({}, {"has_all_groups": False}, NOT_COMPARED),
    "a listed group without offsets": ({"billing": {}}, {"has_all_groups": False}, FORGOTTEN),
    "a listed group without an answer": ({}, {"unanswered_groups": ["billing"]}, NOT_COMPARED),
    "an answer for another topic": ({"billing": {"refunds": {0: (80, 80, 80)}}}, {}, FORGOTTEN),
    "an answer for another partition": ({"billing": {"orders": {1: (80, 80, 80)}}}, {}, FORGOTTEN),
    "an answer in another copy": ({}, {"others": [make_fetch(serve(80), copy=1)]}, FORGOTTEN),
    "an answer of another coordinator": (
        {},
        {"others": [make_fetch(serve(81), partition=1)]},
        NOT_COMPARED,
    ),
    "an abort that another coordinator serves": (
        {},
        {"commits": [ABORTED], "others": [make_fetch(serve(81), partition=1)]},
        QUIET,
    ),
}
WHILE_ASKING = {
    "a marker just before the answers": (serve(79), {"end_before": 12}, differ(80, 79)),
    "a marker during the answers": (serve(79), {"end_before": 11}, NOT_COMPARED),
    "a plain commit during the answers": (
        serve(80),
        followed_by(commit(12, 81, **PLAIN)) | {"end_before": 12},
        NOT_COMPARED,
    ),
    **{
        f"a commit that is {name}": (serve(81), followed_by(commit(12, 81, name)), NOT_COMPARED)
        for name in ("pending", "undecided", "no_group")
    },
    # Deleting a topic deletes its offsets, and a new topic of the same name is usually shorter.
    "forgotten at the log's end": ({}, {"commits": [commit(10, 100)]}, differ(100, NO_OFFSET)),
    "forgotten beyond the log's end": ({}, {"commits": [commit(10, 101)]}, NOT_COMPARED),
    "wrong beyond the log's end": (serve(80), {"commits": [commit(10, 101)]}, differ(101, 80)),
}
WHILE_CLEANING = {
    "cleaned, and the answer lasts": (serve(81), CLEANED, differ(80, 81)),
    "cleaned, and the group went on": (serve(81, last=82), CLEANED, NOT_COMPARED),
    "cleaned, and the last answer failed": (serve(81, last=None), CLEANED, NOT_COMPARED),
    "cleaned, and the answer was right": (serve(80, last=82), CLEANED, QUIET),
    "cleaned, and forgotten": ({}, CLEANED, FORGOTTEN),
    "cleaned below the commit": (
        serve(81, last=82),
        CLEANED | {"complete_from": 10},
        differ(80, 81),
    ),
    "cleaned, but not grown": (serve(81, last=82), CLEANED | {"has_grown": False}, differ(80, 81)),
    "a plain commit may be repeated": (
        serve(81),
        CLEANED | {"commits": [LOGGED | PLAIN]},
        NOT_COMPARED,
    ),
    "a member may repeat its commit": (serve(81), RUNNING, NOT_COMPARED),
    "a member, and a lower answer": (serve(79), RUNNING, differ(80, 79)),
    "a member, and an aborted answer": (serve(81), RUNNING | followed_by(ABORTED), differ(80, 81)),
    **{
        f"a member with another {name}": (
            serve(81),
            CLEANED | {"periods": [period(**{name: value})]},
            differ(80, 81),
        )
        for name, value in (OTHER_GROUP_KEYS | {"end_ms": 1}).items()
    },
}


@for_cases(
    ("groups", "given", "expected"), WHICH_RECORD | WHICH_ANSWER | WHILE_ASKING | WHILE_CLEANING
)
def test_which_offsets_differ(comparison, expected):
    assert comparison == expected


def list_keys():
    """Returns the usual key, and one that differs from it for each column."""
    others = [KEY | {name: value} for name, value in OTHER_KEYS.items()]
    return [tuple(key.values()) for key in (KEY, *others)]


@shared_fixture
def is_race(commits, logged_record, served):
    """The neighbours of the key serve offset 70, which must not matter."""
    own, *others = list_keys()
    differences = [(*own, logged_record, served), *((*key, 0, 70) for key in others)]
    return own in give_tables(committed_offset=commits)(_RACES, differences=differences)


FIRST = commit(10, 75, previous_committed_offset=70)
SECOND = commit(20, 80, previous_committed_offset=75)
FIRST_ABORT = commit(10, 75, "aborted")
SECOND_ABORT = commit(20, 80, "aborted")
AFTER_ABORT = commit(20, 80, previous_committed_offset=70)


@for_cases(
    ("commits", "logged_record", "served", "expected"),
    {
        "both commits are dropped": ([FIRST, SECOND], 20, 70, True),
        "one above that": ([FIRST, SECOND], 20, 71, False),
        "one below that": ([FIRST, SECOND], 20, 69, False),
        "the first two commits are dropped": ([commit(10, 75), SECOND], 20, NO_OFFSET, True),
        "an abort is applied": ([FIRST, SECOND_ABORT], 10, 80, True),
        "one above the abort": ([FIRST, SECOND_ABORT], 10, 81, False),
        "an abort drops the next commit": ([FIRST_ABORT, AFTER_ABORT], 20, 70, True),
        "the earlier abort is served": ([FIRST_ABORT, AFTER_ABORT], 20, 75, False),
        "an abort drops the only commit": ([FIRST_ABORT, commit(20, 80)], 20, NO_OFFSET, True),
        "two aborts": ([FIRST_ABORT, SECOND_ABORT], 20, 80, False),
        "a later commit has repaired it": (
            [FIRST, SECOND, commit(21, 85, producer_id=8)],
            21,
            70,
            False,
        ),
        "a superseded commit between": (
            [FIRST, commit(15, 77, "superseded"), SECOND],
            20,
            70,
            True,
        ),
        **{
            f"the first has another {name}": ([FIRST | {name: value}, SECOND], 20, 70, False)
            for name, value in (OTHER_KEYS | {"producer_id": 8, "leader_epoch": 2}).items()
        },
    },
)
def test_which_offset_the_race_leaves(is_race, expected):
    """The first marker is applied to the second commit (Kafka: `GroupMetadata.completePendingTxnOffsetCommit`)."""
    assert is_race == expected


@shared_fixture
def sequel(commits, generations, periods):
    """Returns what follows the commit at offset 10. Other findings cite the neighbours of its key, and offset 5."""
    select = give_tables(
        committed_offset=[LOGGED, *commits],
        group_metadata=generations,
        group_period=periods,
        replica=REPLICAS,
    )
    cited = [*((*key, 10) for key in list_keys()), (*KEY.values(), 5)]
    (row,) = (row for row in select(_SEQUELS, wrong_offsets=cited) if row[:6] == cited[0])
    parts = {
        "logged": row.logged_offset,
        "following": row.following and row.following.record_offset,
        "abort": row.abort_offset,
        "join": row.first_join and row.first_join.base_offset,
        "has_members": row.has_members,
    }
    return {name: value for name, value in parts.items() if value}


MEMBER = generation(11, record_type=5, member_count=None, member_id="member-1")


@for_cases(
    ("commits", "generations", "periods", "expected"),
    {
        "nothing": ([], [], [], {}),
        "earlier records": ([commit(8, 70), commit(9, 75, "aborted")], [generation(7)], [], {}),
        "two commits": ([commit(11, 85), commit(13, 90)], [], [], {"following": 11}),
        "a tombstone": ([commit(11, None, "deleted")], [], [], {"following": 11}),
        "a pending commit": ([commit(11, 85, "pending")], [], [], {}),
        "two aborts": ([ABORTED, SECOND_ABORT], [], [], {"abort": 12}),
        **{
            f"a commit with another {name}": ([commit(11, 85, **{name: value})], [], [], {})
            for name, value in OTHER_KEYS.items()
        },
        "two generations": ([], [generation(11), generation(12)], [], {"join": 11}),
        "an empty generation": ([], [generation(11, member_count=0)], [], {}),
        "a member of the new protocol": ([], [MEMBER], [], {"join": 11}),
        "the tombstone of a member": ([], [MEMBER | {"value_version": None}], [], {}),
        "a generation of another group": ([], [generation(11, group_id="stock")], [], {}),
        "one in another partition": ([], [generation(11, replica_id=OTHER_PARTITION_ID)], [], {}),
        "one in another copy": ([], [generation(11, replica_id=OTHER_COPY_ID)], [], {}),
        "one that only a follower has": ([], [generation(11, replica_id=FOLLOWER_ID)], [], {}),
        "members": ([], [], [period()], {"has_members": True}),
        **{
            f"members with another {name}": ([], [], [period(**{name: value})], {})
            for name, value in (OTHER_GROUP_KEYS | {"end_ms": 1}).items()
        },
    },
)
def test_what_follows_the_commit_of_an_earlier_finding(sequel, expected):
    assert sequel == {"logged": 80} | expected


@shared_fixture
def cited_after_cleaning():
    select = give_tables(
        committed_offset=[SECOND], group_metadata=[], group_period=[], replica=REPLICAS
    )
    return [row.cited for row in select(_SEQUELS, wrong_offsets=[(*KEY.values(), 10)])]


def test_a_later_commit_does_not_stand_in_for_a_removed_one(cited_after_cleaning):
    assert cited_after_cleaning == [None]
