"""Reads the list of known defects, `defects.yaml`, and says which releases have each defect.

A finding describes the log, whatever the brokers' version is. A defect is only ever named as a possible cause.

The first release with a fix may bring a worse defect. So a text that sends users to a release takes it from
`plan_upgrade`, usually through `advise_upgrade` or `Defect.cite`. A detector puts such a text into
`Step.for_release`, so that it names no release below that of the audited brokers.

Tests: `tests/replay/test_known_defects.py`.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from functools import cache
from importlib.resources import files
from typing import Any, NamedTuple

import yaml

from pipeline.model.advice import Advice
from pipeline.model.summary import BrokerDefect
from pipeline.replay.version_bounds import Leader, Version, VersionEvidence, format_version

NEWEST_PATCHES = (
    *("0.11.0", "1.0.2", "1.1.1"),
    *("2.0.1", "2.1.1", "2.2.2", "2.3.1", "2.4.1", "2.5.1", "2.6.3", "2.7.2", "2.8.2"),
    *("3.0.2", "3.1.2", "3.2.3", "3.3.2", "3.4.1", "3.5.2", "3.6.2", "3.7.2", "3.8.1", "3.9.2"),
    *("4.0.2", "4.1.2", "4.2.2", "4.3.2", "4.4.0"),
)
"""The newest known release of each branch of Kafka, oldest branch first."""
_NEW_COORDINATOR_SINCE: Version = (4, 0)
"""Before this release, the group coordinator of KIP-848 is a preview that no upgrade turns on."""


class Component(StrEnum):
    """What has to be upgraded to get a fix."""

    BROKER = "broker"
    JAVA_PRODUCER = "Java producer"
    JAVA_CONSUMER = "Java consumer"
    STREAMS = "Kafka Streams"
    LIBRDKAFKA = "librdkafka"

    def includes(self, other: Component) -> bool:
        """Whether an upgrade of this also upgrades the other. Both Java clients are one library, which Streams uses."""
        clients = (Component.JAVA_PRODUCER, Component.JAVA_CONSUMER)
        return other is self or (other in clients and self in (*clients, Component.STREAMS))


class Detection(StrEnum):
    """Whether the audit reports the effect of a defect."""

    FINDS = "finds"
    FINDS_WITH_DECLARATION = "finds_with_declaration"
    CANNOT_SEE = "cannot_see"


class Reproduction(NamedTuple):
    """A defect's recording in `tests/defects/recordings`.

    Attributes:
        affected: The release on which the defect happened.
        fixed: The release on which the same steps did no harm, if one was recorded.
        note: What happened.
        delay: Where Byteman held a thread, if it did. This completes "Byteman delayed".
    """

    affected: str
    fixed: str = ""
    note: str = ""
    delay: str = ""


class Defect(NamedTuple):
    """One entry of the list.

    Attributes:
        id: Its ticket, or a name if it has none. In lower case, this is also the folder of its recording.
        audit: Without `reproduced`, this is only what the rules let us expect.
        audit_note: What the audit needs to find it, or why it cannot.
        other_ids: Further tickets about the defect or its fix.
        only_with: What a cluster or a client must have to be affected.
        needs_old_coordinator: The group coordinator of KIP-848 never had it.
        needs_new_coordinator: Only that coordinator has it.
        needs_version_2: Only transactions of transaction.version 2 have it.
        introduced: No earlier release has it. This is empty if it is not known.
        fixed: The first release with the fix on each branch, oldest first. No branch between them is left out.
        remains: What the fixed releases still do.
        fix_note: What else is known about the fix.
        log_lines: Parts of the lines that it makes Kafka log. Three dots stand for any text.
        classes: The findings that can show its effect, as `code/class`.
        is_in_advice: The advice of these findings names it, unless the brokers are proven to have the fix.
        not_reproduced: Why an attempt to reproduce it failed.
    """

    id: str
    title: str
    component: Component
    effect: str
    audit: Detection
    audit_note: str = ""
    other_ids: Sequence[str] = ()
    only_with: str = ""
    needs_old_coordinator: bool = False
    needs_new_coordinator: bool = False
    needs_version_2: bool = False
    introduced: str = ""
    fixed: Sequence[str] = ()
    remains: str = ""
    fix_note: str = ""
    log_lines: Sequence[str] = ()
    classes: Sequence[str] = ()
    is_in_advice: bool = False
    reproduced: Reproduction | None = None
    not_reproduced: str = ""

    @property
    def fixed_in(self) -> str:
        return ", ".join(self.fixed)

    @property
    def since(self) -> Version:
        """The version from which every release has the fix. The defect must have a fix."""
        begins_branch = self.fixed[-1].endswith(".0")
        if begins_branch and len(self.fixed) > 1:
            return _parse_release(self.fixed[-2])
        return _parse_release(self.fixed[-1])

    def has_fix(self, version: Version | None) -> bool:
        """Whether a release has the fix. A version such as 3.9 stands for all releases from 3.9.0 on."""
        if version is None or not self.fixed:
            return False
        on_branch = [fix for fix in map(_parse_release, self.fixed) if fix[:2] == version[:2]]
        return any(version >= fix for fix in (*on_branch, self.since))

    def affects(self, version: Version) -> bool:
        """Whether a release may have the defect, or the part of it that the fix leaves."""
        if self.introduced and version < _parse_release(self.introduced):
            return False
        return bool(self.remains) or not self.has_fix(version)

    def affects_outside_preview(self, version: Version) -> bool:
        is_preview = self.needs_new_coordinator and version < _NEW_COORDINATOR_SINCE
        return self.affects(version) and not is_preview

    def find_next_fix(self, version: Version) -> str | None:
        """Returns the nearest later release with the fix."""
        return next((fix for fix in self.fixed if _parse_release(fix) > version), None)

    def describe_fix(self, *, with_upgrade: bool = True, at_least: Version | None = None) -> str:
        """Names the first releases with the fix.

        Args:
            with_upgrade: Leave out the upgrade only if the text around it gives one.
            at_least: The version that the brokers have now. No older release is offered, also for a client.
        """
        if not self.fixed:
            return "no fixed release is known"
        text = f"{'partly fixed' if self.remains else 'fixed'} in {self.fixed_in}"
        if not with_upgrade:
            return text
        if self.component is Component.BROKER and self.has_fix(at_least):
            return f"{text}; the brokers have that fix now"
        upgrades = list_upgrades(self, at_least=at_least)
        choices = ", or ".join(upgrade.summarise() for upgrade in upgrades)
        return (
            text if choices in ("", self.fixed_in) else f"{text}; for an upgrade, choose {choices}"
        )

    def cite(self, *, with_upgrade: bool = True, at_least: Version | None = None) -> str:
        """Names the defect inside a sentence, with its condition and its fix."""
        condition = f"only with {self.only_with}, " if self.only_with else ""
        start = f"since {self.introduced}, " if self.introduced else ""
        fix = self.describe_fix(with_upgrade=with_upgrade, at_least=at_least)
        return f"{self.id} ({condition}{start}{fix})"


class Upgrade(NamedTuple):
    """A release to move to, and its known defects that the user's present release may not have."""

    release: str
    gained: Sequence[Defect]

    def summarise(self) -> str:
        ids = " and ".join(defect.id for defect in self.gained)
        return f"{self.release}, which can add {ids}" if ids else self.release

    def describe_gains(self) -> str:
        if not self.gained:
            return f"An upgrade to {self.release} adds no known defect."
        defects = " ".join(map(_describe_gain, self.gained))
        count = "1 known defect" if len(self.gained) == 1 else f"{len(self.gained)} known defects"
        return f"An upgrade to {self.release} can add {count}. {defects}"


def _describe_gain(defect: Defect) -> str:
    """A defect without a fix also gets its effect, because no further upgrade removes it."""
    condition = f" (only with {defect.only_with})" if defect.only_with else ""
    text = f"{defect.id}: {defect.title}{condition}."
    return text if defect.fixed else f"{text} {defect.effect} No fixed release is known."


def _parse_release(release: str) -> Version:
    """Parses 4.0.0 as 4.0, so that a version that is given as 4.0 is not lower."""
    version = tuple(int(part) for part in release.split("."))
    return version[:2] if version[2:] == (0,) else version


@cache
def read_defects() -> Mapping[str, Defect]:
    """Returns all defects by their id."""
    file = files(__package__) / "defects.yaml"
    loader = yaml.CSafeLoader if yaml.__with_libyaml__ else yaml.SafeLoader
    entries = yaml.load(file.read_text(encoding="utf-8"), loader)
    return {entry["id"]: _build_defect(entry) for entry in entries}


def _build_defect(entry: dict[str, Any]) -> Defect:
    entry["component"] = Component(entry["component"])
    entry["audit"] = Detection(entry["audit"])
    if reproduced := entry.get("reproduced"):
        entry["reproduced"] = Reproduction(**reproduced)
    entry |= {name: tuple(value) for name, value in entry.items() if isinstance(value, list)}
    return Defect(**entry)


def get_defect(issue: int) -> Defect:
    """Returns a defect by its number in Kafka's tracker."""
    return read_defects()[f"KAFKA-{issue}"]


def is_fixed(issue: int, version: Version | None) -> bool:
    """Whether the brokers of this version have the fix."""
    return get_defect(issue).has_fix(version)


def plan_upgrade(
    origins: Iterable[str], fix: str, component: Component = Component.BROKER
) -> Upgrade:
    """Chooses the newest patch of the branch of a fix, for a user who runs one of the releases in `origins`."""
    branch = _parse_release(fix)[:2]
    patches = (patch for patch in NEWEST_PATCHES if _parse_release(patch)[:2] == branch)
    release = max((fix, *patches), key=_parse_release)
    versions = list(map(_parse_release, origins))
    gained = [
        defect
        for defect in read_defects().values()
        if component.includes(defect.component)
        and defect.affects_outside_preview(_parse_release(release))
        and not all(map(defect.affects_outside_preview, versions))
    ]
    return Upgrade(release, gained)


@cache  # It takes milliseconds, and one failure of a broker can cause thousands of findings.
def list_upgrades(*defects: Defect, at_least: Version | None = None) -> Sequence[Upgrade]:
    """Returns the nearest upgrade that fixes all of some defects of one component, from each release that has one.

    Defects without a fix are left out, and so is librdkafka, which has its own releases.
    """
    fixable = [
        defect
        for defect in defects
        if defect.fixed and defect.component is not Component.LIBRDKAFKA
    ]
    targets = [
        patch
        for patch in NEWEST_PATCHES
        if all(defect.has_fix(_parse_release(patch)) for defect in fixable)
    ]
    origins = defaultdict(list)
    for release in _list_releases(at_least):
        version = _parse_release(release)
        if any(defect.affects(version) and not defect.has_fix(version) for defect in fixable):
            nearest = next(target for target in targets if _parse_release(target) > version)
            origins[nearest].append(release)
    return [plan_upgrade(origins[target], target, fixable[0].component) for target in origins]


def _list_releases(at_least: Version | None) -> list[str]:
    releases = []
    for newest in NEWEST_PATCHES:
        branch, _, last_patch = newest.rpartition(".")
        releases += [f"{branch}.{patch}" for patch in range(int(last_patch) + 1)]
    oldest = _parse_release(format_version(at_least)) if at_least else ()
    return [release for release in releases if _parse_release(release) >= oldest]


def advise_upgrade(*defects: Defect, at_least: Version | None = None) -> str:
    """Says in whole sentences which release to choose, and what it brings. This is empty if no fix is known."""
    fixes = "fixes" if len(defects) > 1 else f"fix of {defects[0].id}"
    if at_least and all(defect.has_fix(at_least) for defect in defects):
        return f"The brokers now run Kafka {format_version(at_least)} or later, so they already have the {fixes}."
    upgrades = list_upgrades(*defects, at_least=at_least)
    if not upgrades:
        return ""
    releases = " or ".join(upgrade.release for upgrade in upgrades)
    nearest = ", whichever is next above your release" if len(upgrades) > 1 else ""
    gains = " ".join(upgrade.describe_gains() for upgrade in upgrades if upgrade.gained)
    return f"The release to choose for the {fixes} is {releases}{nearest}. {gains or 'That adds no known defect.'}"


def warn_of_version_2(at_least: Version | None = None) -> str:
    """Follows each advice to use transaction.version 2."""
    defects = [defect for defect in read_defects().values() if defect.needs_version_2]
    ids = ", ".join(defect.id for defect in defects)
    upgrades = list_upgrades(*defects, at_least=at_least)
    choices = ", or ".join(upgrade.summarise() for upgrade in upgrades)
    if not choices:
        return f"Version 2 needs clients of Kafka 4. The brokers have the fixes of its known defects ({ids})."
    return (
        f"Version 2 needs brokers and clients of Kafka 4, and has known defects of its own ({ids}). "
        f"They are fixed in {choices}."
    )


def advise_against_late_writes(at_least: Version | None = None) -> str:
    """Says how brokers that have at least some version can refuse a write outside its transaction."""
    setting = "transaction.partition.verification.enable"
    late_write, failed_compression = get_defect(14053), get_defect(15653)
    if at_least and late_write.has_fix(at_least):
        sentences = [
            f"The brokers now run Kafka {format_version(at_least)} or later, so they can refuse such writes "
            f"({late_write.id}). Check that {setting} is true on each broker, as it is by default."
        ]
    else:
        sentences = [
            f"To make the brokers refuse such writes, set {setting}=true. That is the fix for "
            f"{late_write.cite(at_least=at_least)}."
        ]
    if not failed_compression.has_fix(at_least):
        sentences.append(
            f"On {failed_compression.introduced}, upgrade first, because the setting can make compressed writes fail "
            f"there ({failed_compression.id})."
        )
    sentences += ["The rest of the fix is transaction.version 2.", warn_of_version_2(at_least)]
    return " ".join(sentences)


def list_broker_defects(release: str) -> list[BrokerDefect]:
    """Returns the defects that the brokers of a release may have, for the summary."""
    version = _parse_release(release)
    return [
        BrokerDefect(
            id=defect.id,
            title=defect.title,
            only_with=defect.only_with,
            fixed_in=None if defect.has_fix(version) else defect.find_next_fix(version),
            is_fix_partial=bool(defect.remains),
            note=f"{defect.remains} {defect.fix_note}".strip(),
        )
        for defect in read_defects().values()
        if defect.component is Component.BROKER and defect.affects(version)
    ]


def find_fixed_leaders(
    formats: Iterable[VersionEvidence], topic: str, issue: int
) -> dict[Leader, int]:
    """Returns the leaders of a topic that are proven free of a defect, with the first offset of a proof."""
    needs_old_coordinator = get_defect(issue).needs_old_coordinator
    fixed: dict[Leader, int] = {}
    for record in formats:
        never_had_it = needs_old_coordinator and record.proves.is_newer_coordinator
        if record.topic == topic and (never_had_it or is_fixed(issue, record.proves.leader)):
            fixed[record.leader] = min(record.offset, fixed.get(record.leader, record.offset))
    return fixed


def add_known_causes(
    advice: Advice, finding_class: str, version: Version | None, present: Version | None = None
) -> Advice:
    """Appends the defects that can cause a `code/class`.

    Args:
        version: What the brokers had at least at the time of the finding. It rules out causes.
        present: What they have at least now, if that is more. It rules out upgrades.
    """
    paragraphs = _describe_known_causes(finding_class, version, present)
    return Advice(advice, *paragraphs) if paragraphs else advice


@cache
def _describe_known_causes(
    finding_class: str, version: Version | None, present: Version | None
) -> tuple[str, ...]:
    causes = [
        defect
        for defect in read_defects().values()
        if defect.is_in_advice and finding_class in defect.classes and not defect.has_fix(version)
    ]
    if not causes:
        return ()

    opening = (
        "The logs do not show whether a defect of Kafka caused this. Older brokers have these known defects, "
        "which can cause it:"
    )
    cited = "; ".join(defect.cite(with_upgrade=False) for defect in causes)
    note = f"{opening} {cited}. An upgrade helps only if your release is affected."
    return note, advise_upgrade(*causes, at_least=present or version)
