"""How a detector declares itself."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from enum import Enum
from types import MappingProxyType
from typing import NamedTuple

from pipeline.coverage.doubts import Doubt
from pipeline.model.advice import Advice
from pipeline.model.finding import (
    Finding,
    FindingClass,
    Place,
)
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


class Ending(NamedTuple):
    """The row that shows that a finding of an earlier run is resolved.

    Attributes:
        table: The silver table of the row.
        is_ended: What has to be true of the row, in SQL.
        key: Columns in which row and finding are equal.
        offset: The column of the row that equals the finding's `first_offset`.
        label: The class of findings that end this way; None for all classes.
        is_later: That column is greater instead. This holds even if the finding's own offset was deleted.
        is_open_transaction: The finding is also resolved if retention has deleted that row, but a snapshot or the
            running cluster shows that no transaction is open at its `first_offset` any more.
    """

    table: Table
    is_ended: str
    key: tuple[str, ...]
    offset: str
    label: str | None = None
    is_later: bool = False
    is_open_transaction: bool = False


class CausedBy(NamedTuple):
    """A finding of another detector, about the same producer, that can explain a finding.

    Attributes:
        code: The other detector. Its `cause_rank` has to be lower.
        explains: Takes its finding and the one to explain, and says whether the first causes the second.
    """

    code: str
    explains: Callable[[Finding, Finding], bool]


class Detector(NamedTuple):
    """Everything that the audit knows about one detector.

    Attributes:
        code: Its name.
        needs: What the input has to hold.
        find: Its rule.
        page: The module's docstring, with the paragraphs Promise, Rule, Normal and Refuted by.
        fixed_in: The releases of Kafka with a fix, for all classes or for each. `*` stands for the other classes.
        advice: Class -> what to do, for findings without advice of their own.
        refuted_by: What would prove a finding wrong, for findings that do not say it themselves.
        classes: A finding gets the severity and certainty of its class unless it sets them.
        kafka_issues: Class -> the numbers of Kafka's defects that can cause it (`pipeline.replay.known_defects`).
        after_lost_tail: Classes that an unclean leader election can cause.
        affects_reads: A finding above `info` means that consumers may get something else than the replayed log holds.
        is_about_health: Its minor findings are remarks on the use of transactions, which a healthy cluster can have.
        is_about_applications: Its findings are about what an application did, not a broker. They set `group_id`.
        second_instance: For each class that shows two instances of one id, what the health checklist says.
        ending: How a finding is resolved; None for faults that stay in the log.
        not_in_id: Fields that may change from run to run while the fault stays the same.
        get_fault_key: Gives equal keys to findings, also of other detectors, that describe the same fault in different
            ways, and None to all others. The description of the first run that found the fault is kept.
        more_exact: For some classes, the class that the same place gets if more is known. An earlier finding of
            that class is kept when its evidence has left the logs.
        cause_rank: Of several findings about the same bytes, the one with the lowest rank is the cause.
        caused_by: Which finding about other bytes can be the cause of one of its findings.
        offset_elsewhere: Classes whose `first_offset` is an offset of `__transaction_state`, not of their partition.
        get_cause_key: Gives equal keys to those of its findings that have one cause, and None to all others.
        explain_skip: Says why it need not run although its needs are met.
        explain_unjudged: Says which part of the input it could not judge. Then it does not satisfy `gate.require`.
        list_exceptions: Names what this kind of copy does not let it judge. It still satisfies `gate.require`.
        list_doubts: Lists what it could not check. A run with a doubt cannot pass.
        compares_brokers: A finding can only be checked again if all brokers of its evidence are in the copy.
        checks_files: Its findings are about files that can be repaired, so the next incremental audit reads their
            partitions in full.
        locate_lasting: For an earlier finding that an incremental audit does not report, the place that keeps it open
            (`pipeline.detect.common.lasting`). None if the audit would have found it again.
    """

    code: str
    needs: tuple[Need, ...]
    find: Callable[[Facts], Iterable[Finding]]
    page: str | None = None
    fixed_in: str | Mapping[str, str] = ""
    advice: Mapping[str, str | Advice] = MappingProxyType({})
    refuted_by: str = ""
    classes: Sequence[FindingClass] = ()
    kafka_issues: Mapping[str, tuple[int, ...]] = MappingProxyType({})
    after_lost_tail: tuple[str, ...] = ()
    affects_reads: bool = False
    is_about_health: bool = False
    is_about_applications: bool = False
    second_instance: Mapping[str, str] = MappingProxyType({})
    ending: Ending | None = None
    not_in_id: tuple[str, ...] = ()
    get_fault_key: Callable[[Finding], Hashable | None] = lambda finding: None
    more_exact: Mapping[str, str] = MappingProxyType({})
    cause_rank: int = 100
    caused_by: CausedBy | None = None
    offset_elsewhere: tuple[str, ...] = ()
    get_cause_key: Callable[[Finding], Hashable | None] = lambda finding: None
    explain_skip: Callable[[Facts], str | None] = lambda facts: None
    explain_unjudged: Callable[[Facts], str | None] = lambda facts: None
    list_exceptions: Callable[[Facts], Iterable[str]] = lambda facts: ()
    list_doubts: Callable[[Facts], Iterable[Doubt]] = lambda facts: ()
    compares_brokers: bool = False
    checks_files: bool = False
    locate_lasting: Callable[[Facts, Finding], Place | None] = lambda facts, finding: None
