"""Finds the open problems of the group, application or topic that a question names, whichever of its names they use."""

from collections.abc import Collection
from operator import attrgetter

from pipeline.answers.answer import Fact, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.logs.partitions import cite_finding
from pipeline.answers.producers.clients import belongs_to
from pipeline.answers.texts.mentions import Writer
from pipeline.gold.finding_lists import sort_by_severity
from pipeline.model.finding import CRITICAL, INFO, MAJOR, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, sanitise
from pipeline.replay.application import Framework
from pipeline.report.words import MAX_NAMED
from pipeline.settings.applications import read_stored_application
from schemas import silver
from schemas.gold import CURRENT


def cite_open_problems(copy: CopyTables, subject: Writer) -> list[Fact]:
    """The `transactional_id` of the subject can be any name, such as that of a group."""
    findings = sort_by_severity(_list_findings(copy, subject))
    alike = group_rows(findings, attrgetter("title", "status")).values()
    facts = [_cite(first) for first, *_ in alike][:MAX_NAMED]
    if other_count := len(findings) - len(facts):
        text = f"It has {format_count(other_count, 'more finding')}. `show` alone lists them."
        facts.append(Fact(Word.WARNING, text))
    return facts


def cite_unmet_rules(copy: CopyTables, subject: Writer, topics: Collection[str]) -> list[Fact]:
    """Returns the rules that did not pass on these topics, or on an output of the subject."""
    if not copy.unmet_rules:
        return []
    declared = {read_stored_application(entry).name for entry in copy.declarations}
    names = _list_names(copy, subject) & (copy.groups | declared)
    concerns = [
        *copy.unmet_rules.select_for_topics(topics),
        *copy.unmet_rules.select_for_writer(
            set(map(sanitise, names)), _list_written_topics(copy, subject)
        ),
    ]
    concerns = sorted(dict.fromkeys(concerns), key=lambda concern: not concern.is_failure)
    facts = [
        Fact(Word.WARNING if is_failure else Word.UNKNOWN, text, "unmet_rule", rule_name=name)
        for name, is_failure, text in concerns[:MAX_NAMED]
    ]
    if other_count := len(concerns) - len(facts):
        text = f"{format_count(other_count, 'more rule')} did not pass. `show` alone lists them."
        facts.append(Fact(Word.UNKNOWN, text, "unmet_rule"))
    return facts


def _list_written_topics(copy: CopyTables, subject: Writer) -> Collection[str]:
    """A producer can write without committing the offsets of any group."""
    if subject.transactional_id is None:
        return copy.count_values(silver.PARTITION_TXN, "topic", producer_id=[subject.producer_id])
    ids = copy.ids.select([subject.transactional_id])
    return copy.count_values(silver.PARTITION_TXN, "topic", transactional_id=ids)


def _cite(finding: Finding) -> Fact:
    if finding.status == "not_seen":
        fact = cite_finding(Word.UNKNOWN, finding)
        return fact._replace(text=f"{fact.text} This run could not check that again.")
    return cite_finding(Word.UNKNOWN if finding.severity == INFO else Word.WARNING, finding)


def _list_findings(copy: CopyTables, subject: Writer) -> list[Finding]:
    findings = [
        finding
        for finding in copy.all_findings
        if finding.severity != INFO and finding.status in (*CURRENT, "not_seen")
    ]
    findings += copy.doubtful_notes
    if not findings:
        return []
    names = _list_names(copy, subject)
    ids = {
        transactional_id
        for transactional_id, application in copy.accused_applications.items()
        if any(belongs_to(copy, transactional_id, application, name) for name in names)
    }
    return [
        finding
        for finding in findings
        if finding.group_id in names
        or finding.transactional_id in ids
        or _has_damaged(finding, subject.transactional_id)
        or (subject.producer_id is not None and finding.producer_id == subject.producer_id)
    ]


def _has_damaged(finding: Finding, name: str | None) -> bool:
    """Whether it counts affected records in the topic or partition with this name."""
    is_damage = finding.severity in (CRITICAL, MAJOR) and bool(finding.record_count)
    return is_damage and name is not None and name in (finding.topic, finding.partition_name)


def _list_names(copy: CopyTables, subject: Writer) -> set[str]:
    """An id also stands for the groups whose offsets it commits. Flink takes a new id for each checkpoint."""
    if subject.transactional_id is None:
        owners = copy.read(silver.OWNER, producer_id=[subject.producer_id])
        names = {row["transactional_id"] for row in owners}
    else:
        names = {subject.transactional_id}
    for application in map(copy.find_application, copy.ids.select(names)):
        names.update(application.group_ids)
        if application.framework is Framework.FLINK:
            names.add(application.name)
    return names
