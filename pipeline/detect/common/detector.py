"""How a detector and its classes of findings declare themselves.

A simple detector needs only the first fields of `Detector` and `FindingClass`. The others are in optional groups:

| Group       | What it says                                   | Main reader                                     |
|-------------|------------------------------------------------|-------------------------------------------------|
| `identity`  | When two findings are the same one.            | `gold/finding_ids.py`, `gold/lifecycle.py`      |
| `lifecycle` | How long a finding lasts, and what ends it.    | `gold/lifecycle.py`, `gold/proofs`              |
| `coverage`  | What a detector could not check.               | `gold/registry/extents.py`                           |
| `gate`      | How an unproven finding affects the verdict.   | `gate`, `gold/registry/doubt_rules.py`               |
| `report`    | How findings are grouped, counted and shown.   | `report`, above all `report/causes.py`          |
"""

from collections.abc import Callable, Hashable, Iterable, Sequence
from enum import Enum, auto
from typing import NamedTuple

from pipeline.bronze.coverage.doubts import Doubt
from pipeline.model.advice import Advice
from pipeline.model.finding import Finding
from pipeline.model.premises import Premise
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from schemas.table import Table


class Need(Enum):
    """Something without which a detector is not attempted."""

    BATCHES = "batches"
    RECORDS = "records"
    SEGMENTS = "segments"
    TRANSACTION_STATE = "transaction_state"
    CONSUMER_OFFSETS = "consumer_offsets"
    DEEP = "deep"


class Lifetime(Enum):
    """How long a finding lasts if later runs do not find it again. `Ending` and `Repair` are the other choices."""

    RECORDS = auto()
    """Something has happened. It stays open for as long as its records are in the log."""
    FILES = auto()
    """A broker's file is wrong. The next night reads the partition in full, so that it notices a repair."""
    RUN = auto()
    """It describes only what one run has read."""


class Ending(NamedTuple):
    """The lifetime of a state, such as an open transaction: it lasts until a row shows its end.

    Attributes:
        table: The silver table of the row.
        is_ended: What has to be true of the row, in SQL.
        key: Columns in which row and finding are equal.
        offset: The column of the row that equals the finding's `first_offset`.
        is_later: That column is greater instead. This holds even if the finding's own offset was deleted.
    """

    table: Table
    is_ended: str
    key: tuple[str, ...]
    offset: str
    is_later: bool = False


class Repair(NamedTuple):
    """The lifetime of a fault outside the logs, such as a setting.

    Attributes:
        is_checked: Whether a run would have found the fault if it were still there.
        how_to_check: How to get such a run, as the end of a sentence.
    """

    is_checked: Callable[[Facts, Finding], bool]
    how_to_check: str


AnyLifetime = Lifetime | Ending | Repair


class CausedBy(NamedTuple):
    """A finding of another detector, about the same producer, that can explain a finding.

    Attributes:
        code: The other detector. Its `cause_rank` has to be lower.
        explains: Takes its finding and the one to explain, and says whether the first causes the second.
    """

    code: str
    explains: Callable[[Finding, Finding], bool]


class DoubtRule(Enum):
    """How an unproven finding can keep a run from passing. `pipeline.gold.registry.doubt_rules` says when it does."""

    OTHER_COUNT = auto()
    PASSED_RECORDS = auto()
    DELETED_INPUT = auto()
    LONG_PAUSE = auto()
    MISSING_RECORDS = auto()
    UNHEALTHY_LOG = auto()
    UNCONFIRMED_REPAIR = auto()


class ClassIdentity(NamedTuple):
    """Says when two findings describe the same fault.

    Attributes:
        also_in_id: Further fields that tell the findings of the class apart, besides those of its detector.
        replaced_by: The classes that the same place gets if more is known. A finding of such a class, of this run or
            an earlier one, takes the place of the less exact one.
        get_fault_key: Gives equal keys to findings, also of other detectors, that describe the same fault in different
            ways. The description of the first run that found the fault is kept.
    """

    also_in_id: tuple[str, ...] = ()
    replaced_by: Sequence[FindingClass] = ()
    get_fault_key: Callable[[Finding], Hashable | None] = lambda finding: None


class ClassLifecycle(NamedTuple):
    """Says when the findings of a class end.

    Attributes:
        lifetime: How long they last. The default is the lifetime of their detector.
        corrected_in: The `RULE_VERSION` that corrected false findings of this class. Proofs of lower versions end.
        corrected_for_fetches_in: The same, for a rule that was wrong only about fetched copies.
    """

    lifetime: AnyLifetime | None = None
    corrected_in: int = 0
    corrected_for_fetches_in: int = 0


class ClassGate(NamedTuple):
    """Says how the gate treats an unproven finding of a class.

    Attributes:
        prevents_pass: How the finding can speak against a pass without proving a fault. If it
            would fail the run when proven, the verdict is at best unknown.
        severity_if_proven: The severity by which the gate judges it, if a proof can raise it.
        name_if_proven: The class of the same fault when it is proven. A suppression of that class covers this one.
    """

    prevents_pass: DoubtRule | None = None
    severity_if_proven: str | None = None
    name_if_proven: str | None = None


class ClassReport(NamedTuple):
    """Changes what reports and answers say about the findings of a class, but not the verdict.

    Attributes:
        needs_review: Even as info, a finding may mean that an application's results are wrong.
        review_from: With a lower `record_count` it needs no review, because correct applications have such findings.
        second_instance: If the class shows two instances of one id, what the health checklist says.
    """

    needs_review: bool = False
    review_from: int = 0
    second_instance: str = ""


class ComparedLog(NamedTuple):
    """A partition whose times a rule has compared with a commit. Without `partition`, it is each one of the topic."""

    topic: str | None
    partition: int | None = None


def list_own_log(_: Config, finding: Finding) -> list[ComparedLog]:
    """Returns the partition or the topic that a finding is about."""
    return [ComparedLog(finding.topic, finding.partition)]


class FindingClass(NamedTuple):
    """Everything that the audit knows about one class of findings.

    A finding gets the severity and the advice of its class unless it sets them.

    Attributes:
        code: Its detector.
        name: The `label` of its findings.
        severities: There are several if the circumstances decide. The first is the usual one.
        certainty: The highest that its rule can reach. A finding's open assumptions (`Finding.assumes`) lower it.
        rests_on: What its proof needs from the input. It has no default, because a class that rests on nothing is
            proven in any dump and under any clock. `pipeline/gold/certainty/decision.py` decides from it.
        list_compared_logs: For `COPY_AFTER_COMMIT` and `ORDER_OF_EVENTS`, the logs whose times a finding has compared
            with a commit of its group.
        can_follow_lost_tail: An unclean leader election can cause it.
        has_coordinator_offset: Its `first_offset` is an offset of `__transaction_state`, not of its partition.
        has_record_times: Its times are the timestamps of its records, which do not say when the fault happened.
        shows_unread_input: A group has passed input without reading it, or is about to. One continuing fault gets
            several such classes over time, so they form one problem, and one suppression accepts them all.
    """

    code: str
    name: str
    severities: tuple[str, ...]
    certainty: str
    meaning: str
    rests_on: tuple[Premise, ...]
    advice: Advice | None = None
    list_compared_logs: Callable[[Config, Finding], Iterable[ComparedLog]] = list_own_log
    can_follow_lost_tail: bool = False
    has_coordinator_offset: bool = False
    has_record_times: bool = False
    shows_unread_input: bool = False

    identity: ClassIdentity = ClassIdentity()
    lifecycle: ClassLifecycle = ClassLifecycle()
    gate: ClassGate = ClassGate()
    report: ClassReport = ClassReport()

    def format_severities(self) -> str:
        return ", or ".join(self.severities)


class DetectorIdentity(NamedTuple):
    """Changes the fields from which the id of a finding is computed.

    Attributes:
        also_in_id: Further fields that tell the findings of the detector apart.
        not_in_id: Fields that may change from run to run while the fault stays the same.
    """

    also_in_id: tuple[str, ...] = ()
    not_in_id: tuple[str, ...] = ()


class DetectorLifecycle(NamedTuple):
    """Says when the findings of a detector end.

    Attributes:
        lifetime: How long they last, unless their class says otherwise.
        is_repaired: For a detector that adds up the damage of all runs itself, which can therefore shrink. It says
            whether this run has checked the records of an earlier finding again.
        get_declaration: Returns the settings that say what counts as a fault, so that a finding ends when they change.
            If it returns None for a finding that had some, the finding waits for a run that has them.
    """

    lifetime: AnyLifetime = Lifetime.RECORDS
    is_repaired: Callable[[Facts, Finding], bool] | None = None
    get_declaration: Callable[[Config, Finding], str | None] = lambda config, finding: None


class DetectorCoverage(NamedTuple):
    """Says what a detector could not check in a run.

    Attributes:
        explain_skip: Says why it need not run although its needs are met.
        explain_unjudged: Says which part of the input it could not judge. Then it does not satisfy `gate.require`.
        list_exceptions: Names what this kind of copy does not let it judge. It still satisfies `gate.require`.
        list_doubts: Lists what it could not check. A run with a doubt cannot pass.
    """

    explain_skip: Callable[[Facts], str | None] = lambda facts: None
    explain_unjudged: Callable[[Facts], str | None] = lambda facts: None
    list_exceptions: Callable[[Facts], Iterable[str]] = lambda facts: ()
    list_doubts: Callable[[Facts], Iterable[Doubt]] = lambda facts: ()


class DetectorReport(NamedTuple):
    """Says how reports and answers count the findings of a detector, and group them by their cause.

    Attributes:
        affects_reads: A finding above `info` means that consumers may get something else than the replayed log holds.
        is_about_waiting: The offsets of its findings only wait to be read, so their number is no extent of damage.
        cause_rank: Of several findings about the same bytes, the one with the lowest rank is the cause.
        caused_by: Which finding about other bytes can be the cause of one of its findings. If the finding is a
            state, it can end with that cause. `rests_on` of its class says which assumptions it shares with it.
        get_cause_key: Gives equal keys to those of its findings that have one cause, and None to all others.
    """

    affects_reads: bool = False
    is_about_waiting: bool = False
    cause_rank: int = 100
    caused_by: CausedBy | None = None
    get_cause_key: Callable[[Finding], Hashable | None] = lambda finding: None


class Detector(NamedTuple):
    """Everything that the audit knows about one detector.

    Attributes:
        code: Its name.
        needs: What the input has to hold.
        find: Its rule.
        refuted_by: What would prove a finding wrong, for findings that do not say it themselves.
        classes: The classes of its findings, in the order of its page.
        is_about_health: Its minor findings are remarks on the use of transactions, which a healthy cluster can have.
        is_about_applications: Its findings are about what an application did, not a broker. They set `group_id`.
    """

    code: str
    needs: tuple[Need, ...]
    find: Callable[[Facts], Iterable[Finding]]
    refuted_by: str = ""
    classes: Sequence[FindingClass] = ()
    is_about_health: bool = False
    is_about_applications: bool = False

    identity: DetectorIdentity = DetectorIdentity()
    lifecycle: DetectorLifecycle = DetectorLifecycle()
    coverage: DetectorCoverage = DetectorCoverage()
    report: DetectorReport = DetectorReport()

    @property
    def rests_on_commits(self) -> bool:
        """Whether it finds the faults of applications in the history of their commits, which the cleaner removes."""
        return self.is_about_applications and Need.CONSUMER_OFFSETS in self.needs

    def get_class(self, name: str) -> FindingClass:
        """Returns the class of a stored finding, or a stand-in if this version has no such class."""
        for finding_class in self.classes:
            if finding_class.name == name:
                return finding_class
        return FindingClass(self.code, name, severities=(), certainty="", meaning="", rests_on=())

    def get_lifetime(self, name: str) -> AnyLifetime:
        return self.get_class(name).lifecycle.lifetime or self.lifecycle.lifetime
