"""Looks up transactional ids and their applications. A copy may have millions of ids, so none is read in advance."""

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import cached_property, partial
from itertools import batched
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.application import (
    ApplicationIndex,
    Committer,
    IdentifiedApplication,
    find_connect_groups,
    identify_application,
)
from pipeline.storage.tables.scan import Scan
from schemas import silver

_ROUND_PRODUCERS = 100_000
"""So many producers of offset commits are held at a time. Each round searches `silver.owner` once."""


class CopyIds:
    """The ids that the coordinators of one copy know. `plan` is `CopyTables.plan`."""

    def __init__(self, plan: Callable[..., Scan], pattern: str | None) -> None:
        self._pattern = pattern
        self._plan_owners = partial(plan, silver.OWNER, ["producer_id", "transactional_id"])
        self._plan_commits = partial(plan, silver.COMMITTED_OFFSET, is_transactional=[True])
        self._examples: dict[IdentifiedApplication, list[Committer]] = {}

    def __contains__(self, name: str | None) -> bool:
        return bool(self.select([name]))

    def select(self, names: Iterable[str | None]) -> set[str]:
        """Returns those of the names that are ids."""
        wanted = {name for name in names if name is not None and _is_storable(name)}
        return set(self._plan_owners(transactional_id=wanted).read()[1].to_pylist())

    def search(self, text: str = "") -> Iterator[list[str]]:
        """Yields the ids that contain a text, a piece at a time."""
        for piece in self._plan_owners().pieces() if _is_storable(text) else ():
            ids = piece["transactional_id"]
            yield ids.filter(pc.match_substring(ids, text)).to_pylist()

    def search_committers(self, group: str) -> Iterator[list[str]]:
        """Yields the ids that commit offsets of a group, a piece at a time."""
        commits = self._plan_commits(["producer_id", "group_id"], group_id=[group])
        pairs = _name_committers(self._plan_owners(), commits.pieces())
        for some in batched(pairs, _ROUND_PRODUCERS, strict=False):
            yield [name for name, _ in some]

    @cached_property
    def connect_groups(self) -> frozenset[str]:
        """The `group.id` of each Connect cluster."""
        return find_connect_groups(name for names in self.search("connect-") for name in names)

    @cached_property
    def guess(self) -> Callable[[str], IdentifiedApplication]:
        """Returns what the form of an id suggests. Tasks may call it."""
        return partial(
            identify_application, pattern=self._pattern, connect_groups=self.connect_groups
        )

    def find_applications(self, names: Collection[str]) -> dict[str, IdentifiedApplication]:
        """Reads only what `ApplicationIndex` needs for these ids."""
        if not names or not self._groups:
            return {name: self.guess(name) for name in names}
        producer_ids = self._plan_owners(transactional_id=names).read()[0].to_pylist()
        commits = self._plan_commits(["producer_id", "group_id"], producer_id=producer_ids)
        pairs = set(_name_committers(self._plan_owners(), commits.pieces()))
        guesses = set(map(self.guess, set(names).difference(name for name, _ in pairs)))
        committers = [
            *self._groups,
            *(Committer(*pair) for pair in pairs),
            *self._list_examples(guesses),
        ]
        index = ApplicationIndex(committers, self._pattern, self.connect_groups)
        return {name: index.find(name) for name in names}

    @cached_property
    def _groups(self) -> set[Committer]:
        """What the members of each group with transactional commits show."""
        columns = tuple(name for name in Committer._fields if name != "transactional_id")
        return set().union(*self._plan_commits(columns).aggregate(_sample_groups))

    def _list_examples(self, guesses: set[IdentifiedApplication]) -> list[Committer]:
        """Returns an id for each group whose offsets are committed by ids of one of these forms."""
        if new := guesses.difference(self._examples):
            self._examples |= {guess: [] for guess in new}
            sample = partial(_sample_committers, self._plan_owners(), self.guess, new)
            for share in self._plan_commits(["producer_id", "group_id"]).aggregate(sample):
                for (guess, group), name in share.items():
                    self._examples[guess].append(Committer(name, group))
        return [committer for guess in guesses for committer in self._examples[guess]]


def _is_storable(name: str) -> bool:
    """A question may hold bytes that are not UTF-8, and Arrow refuses those."""
    return name.encode(errors="replace").decode() == name


def _list_distinct(rows: pa.Table) -> Iterator[tuple[Any, ...]]:
    return zip(
        *rows.group_by(rows.column_names, use_threads=False).aggregate([]).to_pydict().values()
    )


def _sample_groups(commits: Iterator[pa.Table]) -> list[Committer]:
    rows = (Committer(None, *row) for piece in commits for row in _list_distinct(piece))
    return list({(row.group_id, row.is_streams): row for row in rows}.values())


def _sample_committers(
    owners: Scan,
    guess: Callable[[str], IdentifiedApplication],
    wanted: set[IdentifiedApplication],
    commits: Iterator[pa.Table],
) -> dict[tuple[IdentifiedApplication, str], str]:
    has_name = re.compile("|".join(re.escape(application.name) for application in wanted)).search
    pairs = (pair for pair in _name_committers(owners, commits) if has_name(pair[0]))
    return {(guess(name), group): name for name, group in pairs if guess(name) in wanted}


def _name_committers(owners: Scan, commits: Iterator[pa.Table]) -> Iterator[tuple[str, str]]:
    """Yields the transactional id and the group of commits. A pair may come several times."""
    rows = (row for piece in commits for row in _list_distinct(piece))
    for pairs in map(set, batched(rows, _ROUND_PRODUCERS, strict=False)):
        only = {**owners.search.only, "producer_id": {producer_id for producer_id, _ in pairs}}
        ids = dict(zip(*owners.replace_conditions(only, None).read().to_pydict().values()))
        yield from ((ids[number], group) for number, group in pairs if number in ids)
