"""Exactly-once health: what the logs can answer of the questions that operators ask, and what they cannot."""

from collections import Counter
from typing import NamedTuple

from pipeline.detect import hanging_transaction
from pipeline.detect.id_hygiene import SINGLE_USE_SHARE
from pipeline.gold.figures import Figures, Ids, RecordsByProducer, Transactions, Version, Writes
from pipeline.gold.registry.detectors import get_class
from pipeline.model.finding import Finding
from pipeline.model.text import format_count, format_span
from pipeline.replay.known_defects import warn_of_version_2
from pipeline.report.figures.facts import NO_FIGURES, Replica, ReportTables
from pipeline.report.topic_health import State, TopicHealth
from pipeline.settings.config import Config
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import CURRENT

_MANY_IDS = 100
_INTERNAL_TOPICS = "Are the internal topics replicated?"
_NO_TRANSACTION: tuple[State, str] = ("unknown", "No transaction was read.")


class HealthAnswer(NamedTuple):
    """One line of the checklist. The state `look` means that somebody should look into it."""

    question: str
    state: State
    words: str


CANNOT_SEE = (
    "The settings of producers (acks, enable.idempotence, retries), and whether applications handle aborts.",
    "The isolation.level of consumers, and what they did with the records.",
    "Records that a client never sent, or that it sent twice as two separate records.",
    "In copied log directories: the settings in server.properties, which apply if a topic has none of its own.",
)


def check_health(
    tables: ReportTables, findings: list[Finding], config: Config
) -> list[HealthAnswer]:
    """Answers the checklist for a run."""
    figures = tables.figures or Figures()
    topics = TopicHealth(tables)
    internal = topics.topics.keys() & {TXN_TOPIC, OFFSETS_TOPIC}
    used = set(figures.writes.transactional_topics) | (internal - {OFFSETS_TOPIC})
    answers = {
        "Is transaction.version 2 in use (KIP-890)?": _check_version(figures.transactions.versions),
        "Do transactions end in time, with timeouts below the brokers' maximum?": _check_timeouts(
            figures.transactions, findings, config.transaction_max_timeout_ms
        ),
        "Does only one producer use each transactional id at a time?": _check_fences(
            figures.ids, findings
        ),
        "Are transactional ids reused after a restart?": _check_reuse(figures.ids),
        "Do consumers need isolation.level=read_committed?": _check_exposure(
            figures.writes, is_continued=tables.is_continued
        ),
        _INTERNAL_TOPICS: (
            topics.check_replication(internal) if internal else _check_replication(tables.replicas)
        ),
        "Are all producers idempotent or transactional?": _check_plain_records(figures.records),
        "Do transactional topics have a replication factor above 1?": topics.check_replication(
            used
        ),
        "Do transactional topics have min.insync.replicas above 1?": topics.check_min_isr(used),
        "Is unclean leader election off for transactional topics?": topics.check_unclean_election(
            used
        ),
    }
    if tables.figures is None:
        answers |= dict.fromkeys(answers.keys() - {_INTERNAL_TOPICS}, ("unknown", NO_FIGURES))
    return [HealthAnswer(question, *answer) for question, answer in answers.items()]


def _check_version(versions: list[Version]) -> tuple[State, str]:
    if not versions:
        return _NO_TRANSACTION
    if [row.version for row in versions] == [2]:
        count = format_count(versions[0].transactions, "transaction")
        return (
            "good",
            f"The logs show only version 2, in {count}. With it, brokers reject late writes.",
        )
    text = " and ".join(
        f"{format_count(row.transactions, 'transaction')} with version {row.version}"
        for row in versions
    )
    risk = f"Below version 2, a late write can join the next transaction. {warn_of_version_2()}"
    return "look", f"The logs have {text}. {risk}"


def _check_timeouts(
    transactions: Transactions, findings: list[Finding], limit_ms: int
) -> tuple[State, str]:
    for finding in findings:
        if finding.code == hanging_transaction.CODE and finding.status in CURRENT:
            return "look", f"{finding.title.removesuffix('.')}."
    longest_ms = transactions.longest_timeout_ms
    if longest_ms is None:
        return "unknown", "No transaction with a timeout was read."
    text = (
        f"The longest transaction timeout is {format_span(longest_ms)}. The maximum is {format_span(limit_ms)}, "
        "according to the audit's setting transaction_max_timeout_ms. "
        "If a producer crashes, it can block read_committed consumers until its transaction times out."
    )
    if timed_out := transactions.timed_out:
        return "look", f"{format_count(timed_out, 'transaction')} timed out. {text}"
    return "look" if longest_ms > limit_ms else "good", text


def _check_fences(ids: Ids, findings: list[Finding]) -> tuple[State, str]:
    if not ids.ids:
        return _NO_TRANSACTION
    for finding in findings:
        meaning = get_class(finding).report.second_instance
        if meaning and finding.status in CURRENT:
            return "look", f"{finding.title.removesuffix('.')}: {meaning}."
    total = ids.fences
    fences = ids.most_fences
    name = ids.most_fenced
    if not total:
        return "good", "No transaction was fenced."
    if name is not None:
        return "look", f"{name} was fenced {fences} times. Two instances may be using this id."
    fenced = format_count(total, "transaction was", "transactions were")
    return "good", f"{fenced} fenced, and at most {fences} for any one transactional id."


def _check_reuse(ids: Ids) -> tuple[State, str]:
    if not ids.ids:
        return _NO_TRANSACTION
    once = ids.single_use_ids
    text = f"{once:,} of {format_count(ids.ids, 'transactional id')} had only one transaction in the retained logs."
    if ids.ids >= _MANY_IDS and once / ids.ids >= SINGLE_USE_SHARE:
        risk = (
            "A new id does not fence the old producer, and unused ids use the coordinator's memory."
        )
        return "look", f"{text} {risk}"
    return "good", text


def _check_exposure(writes: Writes, *, is_continued: bool) -> tuple[State, str]:
    if set(writes.transactional_topics) <= {TXN_TOPIC, OFFSETS_TOPIC}:
        return "unknown", "No transactional data of a user topic was read."
    if count := writes.aborted_records:
        partitions = format_count(writes.aborted_partitions, "partition")
        text = f"{format_count(count, 'aborted record')} in {partitions}"
        return (
            "look",
            f"The logs have {text}. Consumers with read_uncommitted receive aborted records.",
        )
    if is_continued:
        return (
            "unknown",
            "This run read no aborted record, but the older parts of the logs may have some.",
        )
    return "good", "The retained logs have no aborted record."


def _check_replication(replicas: list[Replica]) -> tuple[State, str]:
    brokers = {replica.broker_id for replica in replicas} - {None}
    placements = {
        (f"{replica.topic}-{replica.partition}", replica.broker_id)
        for replica in replicas
        if replica.topic in (TXN_TOPIC, OFFSETS_TOPIC)
    }
    counts = Counter(partition for partition, _ in placements)
    if not counts:
        return "unknown", "No partition of an internal topic was read."
    if len(brokers) < 2:
        return "unknown", "Only one broker's logs were copied."
    if single := [name for name, count in counts.items() if count == 1]:
        partitions = format_count(len(single), "partition is", "partitions are")
        return (
            "look",
            f"{partitions} on only one of the copied brokers. The first is {min(single)}.",
        )
    fewest = min(counts.values())
    return "good", f"Every partition is on at least {fewest} of {len(brokers)} brokers."


def _check_plain_records(records: RecordsByProducer) -> tuple[State, str]:
    counts = records._asdict().items()
    text = " and ".join(format_count(count, f"{kind} record") for kind, count in counts if count)
    if not text:
        return "unknown", "No record of a user topic was read."
    if records.plain:
        risk = (
            "Without idempotence, records have no producer id and no sequence numbers, "
            "so the logs cannot show their duplicates."
        )
        return "look", f"The user topics have {text}. {risk}"
    return "good", f"The user topics have {text}."
