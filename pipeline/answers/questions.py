"""Decides what a question to `show` is about, and collects the answers of all copies."""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import product

from pipeline.answers.answer import Aside, Fact, Part, SubjectAnswer
from pipeline.answers.consumers.group_history import find_rewound_groups
from pipeline.answers.consumers.groups import answer_group
from pipeline.answers.consumers.spark_jobs import answer_spark_job
from pipeline.answers.consumers.wrong_offsets import warn_of_wrong_offsets
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.first_word import settle_first_word
from pipeline.answers.logs.partitions import answer_partition, answer_topic
from pipeline.answers.logs.record_findings import name_findings
from pipeline.answers.logs.record_replicas import find_batch
from pipeline.answers.logs.records import answer_record, find_partition_txn
from pipeline.answers.open_problems import cite_open_problems, cite_unmet_rules
from pipeline.answers.paste.events import Paste
from pipeline.answers.producers.clients import answer_application, answer_epoch, answer_producer
from pipeline.answers.producers.timeouts import total_timeouts
from pipeline.answers.texts.mentions import (
    Mentions,
    Writer,
    find_mentions,
    list_partitions,
    list_possible_ids,
    parse_place,
    parse_writer,
)
from pipeline.model.advice import Step
from pipeline.model.finding import Coordinates, Finding
from pipeline.report.examples import covers, format_location, sort_findings
from pipeline.report.words import name_partition
from pipeline.settings.patterns import find_meant
from schemas import silver

_PRODUCER = re.compile(r"(?:producer )?(\d{1,18})", re.ASCII)


def answer(copies: Sequence[CopyTables], question: str) -> list[SubjectAnswer]:
    """Returns the answer of each copy that holds the subject."""
    answers = _ask_each(
        copies, lambda copy: warn_of_wrong_offsets(copy, question, _answer_from(copy, question))
    )
    if not answers:
        return []
    exact, related = match_findings(copies[0].findings, question)
    note_ids = {finding.finding_id for finding in copies[0].doubtful_notes}
    has_fault = copies[0].has_surplus(question) or any(
        finding.severity != "info" or finding.finding_id in note_ids for finding in exact + related
    )
    problems = cite_problems(copies, question)
    for result in answers:
        settle_first_word([result], problems, has_fault=has_fault)
    _refer_to_problems(answers[0], problems, exact + related)
    _refer_to_rules(answers[0], problems)
    return answers


def cite_problems(copies: Sequence[CopyTables], question: str) -> list[Fact]:
    """Returns the open problems of the group, application, producer or topic that a question names."""
    place = parse_place(question)
    if place and place.offset is not None:
        return []
    subjects = [parse_writer(question)]
    if producer := _PRODUCER.fullmatch(question):
        subjects = [Writer(question), Writer(None, int(producer[1]))]
    topics = [question, place.topic] if place else [question]
    facts, rules = [], []
    for copy, subject in product(copies, subjects):
        facts += cite_open_problems(copy, subject)
        rules += cite_unmet_rules(copy, subject, topics)
    return list(dict.fromkeys([*facts, *rules]))


def _refer_to_problems(
    result: SubjectAnswer, problems: Sequence[Fact], printed: Sequence[Finding]
) -> None:
    """Leads to the findings that use another name than the question, because they do not follow the answer."""
    reached_ids = {finding.finding_id[:12] for finding in printed}
    reached_ids.update(step.question for step in result.steps if step.question)
    cited_ids = {fact.finding_id for fact in result.facts}
    for fact in problems:
        if fact.finding_id and fact.finding_id[:12] not in reached_ids:
            if fact.finding_id not in cited_ids:
                result.add([fact])
            result.add([advise_on_finding(fact.finding_id)])


def _refer_to_rules(result: SubjectAnswer, problems: Sequence[Fact]) -> None:
    """Names the rules that did not pass even if the answer begins with another warning, and leads to their records."""
    for fact in problems:
        if fact.kind == "unmet_rule" and fact not in result.facts:
            result.add([fact])
        if fact.rule_name:
            text = "See what the rule has found:"
            result.add([Step(text, question=fact.rule_name, kind="read_rule")])


def advise_on_finding(finding_id: str) -> Step:
    """Returns the step that shows a finding."""
    text = "Read the details and the advice of the finding:"
    return Step(text, question=finding_id[:12], kind="read_finding")


def answer_timeouts(copies: Sequence[CopyTables], subjects: Sequence[str]) -> list[SubjectAnswer]:
    """Totals the timeouts of the transactional ids among several subjects."""
    writers = list(map(parse_writer, subjects))

    def total(copy: CopyTables) -> Iterator[Part]:
        ids = copy.ids.select(writer.transactional_id for writer in writers)
        return total_timeouts(
            copy, [writer for writer in writers if writer.transactional_id in ids]
        )

    return _ask_each(copies, total)


def _ask_each(
    copies: Sequence[CopyTables], ask: Callable[[CopyTables], Iterator[Part]]
) -> list[SubjectAnswer]:
    """Only the newest copy that has the subject gives next steps, because those of older copies may be outdated."""
    answers: list[SubjectAnswer] = []
    for copy in copies:
        if not (result := SubjectAnswer().add(ask(copy))):
            continue
        if copies[1:]:
            age = "The newest" if copy is copies[0] else "An older one"
            result.facts.insert(
                0, Fact(Aside.COPY, f"{age} of {len(copies)} copies: {copy.log_dir}")
            )
        if answers:
            result.steps.clear()
        answers.append(result)
    return answers


def _answer_from(copy: CopyTables, question: str) -> Iterator[Part]:
    """Answers each meaning of a name: a Streams application is also a group, and may be a topic."""
    place = parse_place(question)
    if place and (replica := copy.partitions.get((place.topic, place.partition))):
        if place.offset is not None:
            outcome, *details = answer_record(copy, replica, place.offset)
            yield outcome
            yield from name_findings(copy, replica, place.offset)
            yield from details
            return
        yield from answer_partition(copy, replica)
    yield from answer_topic(copy, question)
    yield from answer_group(copy, question)
    yield from answer_spark_job(copy, question)
    yield from answer_application(copy, question)
    if producer := _PRODUCER.fullmatch(question):
        yield from answer_producer(copy, int(producer[1]))
    elif (writer := parse_writer(question)) != Writer(question) and (
        writer.transactional_id is None or writer.transactional_id in copy.ids
    ):
        yield from answer_epoch(copy, writer)


def match_findings(
    findings: Sequence[Finding], question: str
) -> tuple[list[Finding], list[Finding]]:
    """Returns the findings about exactly this place, id or group, and those that are related more loosely."""
    place = parse_place(question)
    producer = _PRODUCER.fullmatch(question)
    exact = []
    related = []
    for finding in sort_findings(findings):
        names = (finding.topic, finding.partition_name, finding.code, finding.label)
        exact_names = (format_location(finding), finding.transactional_id, finding.group_id)
        if question in exact_names or (
            place
            and place.offset is not None
            and covers(finding, place.topic, place.partition, place.offset)
        ):
            exact.append(finding)
        elif question in names or (producer and finding.producer_id == int(producer[1])):
            related.append(finding)
    return exact, related


def find_timeline_subject(copies: Sequence[CopyTables], question: str) -> Coordinates | None:
    """Locates the record or transactional id that a question names."""
    place = parse_place(question)
    for copy in copies:
        if question in copy.ids:
            return Coordinates(transactional_id=question, last_timestamp_ms=copy.end_ms)
        if place is None or place.offset is None:
            continue
        if replica := copy.partitions.get((place.topic, place.partition)):
            record = Coordinates(place.topic, place.partition, first_offset=place.offset)
            batch = find_batch(copy, replica, place.offset)
            if batch is None or not batch["is_transactional"]:
                return record
            partition_txn = find_partition_txn(copy, batch)
            return record._replace(
                producer_id=batch["producer_id"],
                first_offset=batch["base_offset"],
                last_timestamp_ms=partition_txn["marker_ms"] if partition_txn else None,
            )
    return None


def list_similar_names(copies: Sequence[CopyTables], question: str) -> set[str]:
    """Returns names of a run, among which is the one that a mistyped question most likely meant."""
    ids = (find_meant(question, names) for copy in copies for names in copy.ids.search())
    return _list_names(copies).union(filter(None, ids))


def _select_ids(copies: Sequence[CopyTables], names: Collection[str | None]) -> set[str]:
    return {name for copy in copies for name in copy.ids.select(names)}


def _list_names(copies: Sequence[CopyTables]) -> set[str]:
    """Returns the topics, partitions and groups of a run."""
    names: set[str] = set()
    for copy in copies:
        names |= copy.groups | {topic for topic, _ in copy.partitions}
        names.update(map(name_partition, copy.partitions.values()))
    return names


def read_text(copies: Sequence[CopyTables], paste: Paste) -> Mentions:
    """Reads a pasted text with the help of the names in a run."""
    partitions = {name_partition(row) for copy in copies for row in copy.partitions.values()}
    groups = {group for copy in copies for group in copy.groups}
    return find_mentions(paste, partitions, _select_ids(copies, list_possible_ids(paste)), groups)


def list_questions(copies: Sequence[CopyTables], mentions: Mentions) -> list[str]:
    """Returns what a pasted text clearly names, then its other words that are names in the run."""
    subjects = mentions.list_subjects()
    names = _list_names(copies)
    tasks = _guess_task_ids(copies, mentions)
    labelled = [writer.transactional_id for writer in mentions.transactional_ids]
    labelled += [row.get("groupId") for row in mentions.rows]
    names |= _select_ids(copies, [*tasks, *labelled, *mentions.words])
    subjects += [task_id for task_id in tasks if task_id in names]
    failed = mentions.failed_subjects
    subjects.sort(key=lambda subject: failed.isdisjoint((subject, tasks.get(subject))))
    for partition in list_partitions(mentions.places):
        names -= {partition.topic, str(partition)}
    subjects += _list_producers_of_unknown_ids(mentions, names)
    subjects += [word for word in mentions.words if word in names]
    subjects += _list_lagging_offsets(mentions)
    subjects = _put_groups_first(copies, subjects, mentions, names)
    subjects = _list_unnamed_groups(copies, subjects, mentions) + subjects
    return _drop_wider(copies, list(dict.fromkeys(subjects)), mentions)


def _guess_task_ids(copies: Sequence[CopyTables], mentions: Mentions) -> dict[str, str]:
    """Returns each transactional id that a mentioned task of Kafka Connect may have, with that task."""
    groups = sorted({group for copy in copies for group in copy.ids.connect_groups})
    return {f"{group}-{task}": task for task in mentions.connect_tasks for group in groups}


def _list_producers_of_unknown_ids(mentions: Mentions, names: Collection[str]) -> list[str]:
    """Without its coordinator's log, an id is known only by its producer id."""
    return [
        str(writer._replace(transactional_id=None))
        for writer in mentions.transactional_ids
        if writer.transactional_id not in names and writer.producer_id is not None
    ]


def _list_lagging_offsets(mentions: Mentions) -> list[str]:
    return [
        f"{name_partition(row)}@{row['committed']}"
        for row in mentions.rows
        if {"topic", "partition", "committed"} <= row.keys() and row.get("lag") != "0"
    ]


def _list_unnamed_groups(
    copies: Sequence[CopyTables], subjects: Sequence[str], mentions: Mentions
) -> list[str]:
    """A consumer's log often lacks its group. Returns the groups of which such a text has both offsets of a rewind."""
    places = {
        (place.topic, place.partition, place.offset)
        for place in mentions.places
        if place.offset is not None
    }
    names_group = mentions.groups or any(copy.groups.intersection(subjects) for copy in copies)
    if names_group or len(places) < 2:
        return []
    return [group for copy in copies for group in find_rewound_groups(copy, places)]


def _put_groups_first(
    copies: Sequence[CopyTables], subjects: list[str], mentions: Mentions, names: Collection[str]
) -> list[str]:
    """The answer about a group includes the partitions in its rows of a table of lags, so it replaces them."""
    partitions = {name_partition(row) for copy in copies for row in copy.partitions.values()}

    groups = [row["groupId"] for row in mentions.rows if row.get("groupId") in names]
    covered = {
        name_partition(row)
        for row in mentions.rows
        if {"topic", "partition"} <= row.keys()
        and row.get("groupId") in groups
        and name_partition(row) in partitions
    }
    return [*groups, *(subject for subject in subjects if subject not in covered)]


def _drop_wider(copies: Sequence[CopyTables], subjects: list[str], mentions: Mentions) -> list[str]:
    """Drops producer ids whose transactional id is answered, and ids of which the text means one epoch."""
    writers = list(map(parse_writer, subjects))
    owners = {
        row["producer_id"]: row["transactional_id"]
        for copy in copies
        for row in copy.read(
            silver.OWNER, producer_id={writer.producer_id for writer in writers} - {None}
        )
    }
    ids = {writer.transactional_id for writer in writers}
    wider: set[str | None] = {
        f"producer {number}" for number, name in owners.items() if name in ids
    }
    labelled = set(mentions.transactional_ids)
    for subject, writer in zip(subjects, writers):
        name = writer.transactional_id
        if name is None and writer.producer_epoch is not None:
            wider.add(owners.get(writer.producer_id))
        elif name != subject and (writer in mentions.failed or Writer(name) not in labelled):
            wider.add(name)
    return [subject for subject in subjects if subject not in wider]
