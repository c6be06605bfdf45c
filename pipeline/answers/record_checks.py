"""Says how far a run has looked for lost and repeated records, so that CLEAR claims no more than that."""

from collections.abc import Callable, Iterator, Sequence

from pipeline.answers.answer import Fact, Part, SubjectAnswer, Uncompared, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.applications.by_count.declared_application import COUNTED
from pipeline.model.advice import ANY_CLUSTER, Step
from pipeline.model.installation import get_launcher
from pipeline.model.manual import cite_page
from pipeline.model.text import format_count
from pipeline.report.applications.declaration import advise_init
from pipeline.report.applications.view import ApplicationView
from pipeline.report.scope_text import RECORDS_NOT_CHECKED
from pipeline.report.words import Row, join_some
from pipeline.settings.applications import PLACEHOLDERS, read_stored_application
from pipeline.silver.plain_batches import build_plain_filter
from schemas import bronze

CHECK_SENDS = Step(
    "An offset that holds a record does not show that it is the record that you sent. To learn which sends are "
    "missing, compare the producer's own record, such as an outbox table or a file of acknowledgements, with "
    f"the topic, as {cite_page('guides/producers.md')} shows.",
    kind="check_sends",
)


def describe_clear_group(copy: CopyTables, name: str) -> Fact:
    """Returns CLEAR with what it covers."""
    lead = f"No transaction blocks group {name}"
    scope = "This covers the partitions for which it has committed offsets."
    if rows := [row for row in copy.deliveries if row.group_id == name]:
        counts = {
            "pending": sum(row.pending_count or 0 for row in rows),
            "unchecked": sum(row.unchecked_count or 0 for row in rows),
        }
        left = [format_count(count, f"{word} record") for word, count in counts.items() if count]
        exception = f", except for {' and '.join(left)}" if left else ""
        text = f"{lead}, and its output was compared with its input as declared{exception}. {scope}"
        return Fact(Word.CLEAR, text, "compared")
    if titles := [
        f"{row.title}." for row in copy.findings if row.group_id == name and row.is_of(COUNTED)
    ]:
        text = (
            f"{lead}, but its output was not compared record by record. {' '.join(titles)} {scope}"
        )
        return Fact(Word.CLEAR, text, "counted")
    return _describe_undeclared(copy, lead, scope, Uncompared(group_id=name))


def describe_clear_topic(copy: CopyTables, topic: str, lead: str, scope: str) -> Fact:
    """Does the same for a user's topic, or a part of it. `lead` begins the first sentence, and `scope` follows it."""
    entries = map(read_stored_application, copy.declarations)
    if writers := sorted({entry.name for entry in entries if topic in entry.output_topics}):
        text = f"{lead}, but only the answer about {join_some(writers)} covers lost and repeated records. {scope}"
        return Fact(Word.CLEAR, text, "declared_output")
    compared = (row for row in copy.deliveries if row.topic == topic and row.has_result)
    if readers := sorted({row.group_id for row in compared}):
        text = (
            f"{lead}. The records of this topic were compared only with the output of {join_some(readers)}, whose "
            f"answer says whether any were lost or repeated there. {scope}"
        )
        has_writer = bool(copy.list_groups(topic, "output"))
        uncompared = Uncompared(topic=topic) if has_writer else None
        return Fact(Word.CLEAR, text, "declared_input", uncompared=uncompared)
    return _describe_undeclared(copy, lead, scope, Uncompared(topic=topic))


def _describe_undeclared(copy: CopyTables, lead: str, scope: str, subject: Uncompared) -> Fact:
    exception = ", unless a rule of gate.records covers them" if copy.record_rules else ""
    text = f"{lead}, but {RECORDS_NOT_CHECKED}{exception}. {scope}"
    return Fact(Word.CLEAR, text, "only_blocking", uncompared=subject)


def check_idempotence(copy: CopyTables, replicas: Sequence[Row]) -> Iterator[Part]:
    """Leads to the rule `unique` if these partitions of one topic have batches without sequence numbers."""
    topic = replicas[0]["topic"]
    if topic.startswith("__") or f"records.unique.{topic}" in copy.record_rules:
        return
    replica_ids = [row["replica_id"] for row in replicas]
    pieces = copy.scan(bronze.BATCH, build_plain_filter(), replica_id=replica_ids)
    if count := sum(piece.num_rows for piece in pieces):
        text = (
            f"Producers without idempotence wrote {format_count(count, 'batch', 'batches')} here. Their retries can "
            "write records twice, and batch headers cannot show that."
        )
        yield Fact("Producers", text, "without_idempotence")
        rule = f"unique: {{topic: '{topic}', by: {PLACEHOLDERS['by']}}}"
        yield Step(
            f'To find duplicates, put "gate: {{records: {{{rule}}}}}" into rules.yaml, with a unique id such as '
            "value.id. Then audit again:",
            f"{get_launcher()} {ANY_CLUSTER} --conf rules.yaml",
            kind="rule_unique",
        )


def suggest_declaration(
    copy: CopyTables,
    answers: Sequence[SubjectAnswer],
    read_views: Callable[[str], Sequence[ApplicationView]],
) -> Step | None:
    """Returns how to check the first group, or else topic, of which only blocking was checked.

    For a topic, that is a group that writes it, or else one that reads it. If the answers are about a producer's
    missing sends, such a declaration would not find them.
    """
    if any(CHECK_SENDS in answer.steps for answer in answers):
        return None
    subjects = [fact.uncompared for answer in answers for fact in answer.facts if fact.uncompared]
    groups = [subject.group_id for subject in subjects if subject.group_id]
    topics = [subject.topic for subject in subjects if subject.topic][:1]
    if topics and not groups:
        groups = copy.list_groups(topics[0], "output") or copy.list_groups(topics[0], "input")
    for view in read_views(groups[0]) if groups else ():
        if view.declaration:
            return view.declaration
    return advise_init(None) if topics else None
