"""Decides how much a draft declares of each application, and what it asks.

An entry promises only what the sample shows, or what the audit already suspects to be broken. All else is a question.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pipeline.declaring.filters import Link
from pipeline.declaring.groups import Group
from pipeline.declaring.links import list_unique_parts
from pipeline.declaring.outputs import GroupOutputs
from pipeline.declaring.samples import Sample
from pipeline.model.finding import Finding
from pipeline.model.text import format_count, format_span, plural
from pipeline.report.words import join_some
from pipeline.settings.applications import PLACEHOLDERS, DeclaredApplication
from schemas.gold import Effect

_MIN_DECIDED = 10
_MAX_PAUSE_MS: int = DeclaredApplication.model_fields["max_delay"].default
_SAME = "To compare amounts too, add a line such as same: [value.FIELD]."


class Entry(NamedTuple):
    """An entry of `applications`, and the comments before it. Unless it `is_ready`, it is only a comment itself."""

    comments: Sequence[str]
    settings: Mapping[str, object]
    is_ready: bool = False

    @property
    def has_question(self) -> bool:
        return any("?" in comment for comment in self.comments)


def draft_group(
    found: GroupOutputs, writers: Mapping[str, Sequence[str]], end_ms: int
) -> Iterator[Entry]:
    """`writers` has the groups that are known to write each topic. `end_ms` is the time of the copy."""
    group = found.group
    for link in found.links:
        names = {name for topic in link.outputs.topics for name in writers.get(topic, ())}
        yield _draft_pipeline(group, link, sorted(names - {group.name}), end_ms)
    for output in found.unlinked:
        text = (
            f"{group.name} writes {output.topics[0]}, but no field, key or header is unique in "
            f"{join_some(group.inputs)} and occurs in that topic too. Which id do they share? If they have none, "
            "leave out inputs and by, and the audit compares only counts."
        )
        settings = {
            "group": group.name,
            "inputs": group.inputs,
            "outputs": output.topics,
            "by": PLACEHOLDERS["by"],
            "outputs_per_input": PLACEHOLDERS["outputs_per_input"],
        }
        yield Entry([text], settings)
    if not (found.links or found.unlinked):
        yield from (_draft_table(group, sample, found.candidates) for sample in found.inputs)


def draft_producer(sample: Sample) -> Entry:
    (topic,) = sample.topics
    text = (
        f"Does an outbox table hold what is sent to {topic}? Then name it, its column with the id, and its column "
        "with the time. If its relay may send a row twice, add delivery: at_least_once. The producer can have any "
        "name."
    )
    settings = {
        "producer": f"{topic}-producer",
        "sent": {"table": PLACEHOLDERS["table"], "time": "created_at"},
        "outputs": topic,
        "by": {"input": "id", "output": _choose_id(sample)},
    }
    return Entry([text], settings)


def _choose_id(sample: Sample) -> str:
    """Returns a part that nearly all records have. No table has the whole value as its id."""
    parts = (
        part
        for part in list_unique_parts(sample)
        if part != "value" and 2 * sample.ids[part].total() > len(sample.events)
    )
    return next(parts, PLACEHOLDERS["by"])


def _draft_table(group: Group, sample: Sample, candidates: Sequence[str]) -> Entry:
    by = _choose_id(sample)
    text = f"{group.name} reads {sample.topics[0]}, and the logs do not show what it writes. "
    if candidates:
        text += f"The same ids are in {join_some(candidates)}. If it writes such a topic, name that in outputs. "
    text += "Does it write a table? Then name it."
    if by == PLACEHOLDERS["by"]:
        text += " The sample has no unique field, key or header, so name the id too."
    else:
        text += (
            f" Its column with the id must be called {by.partition('.')[2] or by}, or else write"
        )
        text += f" by: {{input: {by}, output: COLUMN}}. {_SAME}"
    settings = {
        "group": group.name,
        "inputs": sample.topics,
        "outputs": {"table": PLACEHOLDERS["table"]},
        "by": by,
        "outputs_per_input": 1,
    }
    return Entry([text], settings)


def _draft_pipeline(group: Group, link: Link, other_writers: Sequence[str], end_ms: int) -> Entry:
    comments = list(_describe_link(group, link))
    least, least_comment = _choose_least(group, link)
    most, most_comment = _choose_most(group, link, other_writers)
    comments += filter(None, [least_comment, most_comment])
    if not (least_comment or most_comment):
        inputs = format_count(len(link.counts.decided), "sampled input")
        comments.append(f"Each of {inputs} has exactly one output.")
    settings: dict[str, object] = {
        "group": group.name,
        "inputs": link.inputs.topics,
        "outputs": link.outputs.topics,
        "by": link.by.input if link.by.input == link.by.output else link.by._asdict(),
    }
    if link.filter:
        settings["where"] = link.filter.format_condition()
    if link.inputs.has_tombstones or link.outputs.has_tombstones:
        settings["tombstones"] = "ignore"
    if most is None:
        settings["outputs_per_input"] = {"min": 1} if least else PLACEHOLDERS["outputs_per_input"]
    else:
        settings["outputs_per_input"] = 1 if least else {"min": 0, "max": 1}
    doubts = list(filter(None, [_describe_pause(group, link, end_ms)]))
    if link.is_by_counter and link.counts.stray_count and most is None:
        doubts.append("Is by the same id on both sides? Two counters can overlap by chance.")
    return Entry([*comments, *doubts], settings, bool(least or most) and not doubts)


def _describe_link(group: Group, link: Link) -> Iterator[str]:
    if not group.outputs:
        yield (
            f"The logs that were read do not show what {group.name} writes, but {link.outputs.topics[0]} has the "
            "ids of its input. Is that its output? If it may write a record twice, add delivery: at_least_once."
        )
    if link.outputs.topics[1:]:
        yield "These outputs divide the input. If one holds dead letters, move it to dead_letters."
    if link.rival_kinds:
        yield (
            f"Which kind of event gives the output? The ids also fit {join_some(link.rival_kinds)}, so check the "
            "setting where."
        )
    elif link.filter:
        yield (
            f"No sampled input with another {link.filter.part} has an output. Does it drop those on purpose? If not, "
            "they are lost, so remove the setting where."
        )


def _name_suspicion(finding: Finding) -> str:
    return f"The audit already suspects a fault ({finding.code}/{finding.label}), and this entry can prove it."


def _choose_least(group: Group, link: Link) -> tuple[int, str]:
    counts = link.counts
    inputs = format_count(len(counts.decided), "sampled input")
    if len(counts.decided) < _MIN_DECIDED:
        return 0, (
            f"Only {inputs} could be compared. Does each input need an output? Then set outputs_per_input: 1."
        )
    if not (missing_count := len(counts.missing)):
        return 1, ""
    text = f"{missing_count:,} of {inputs} {plural(missing_count, 'has', 'have')} no output."
    # If more is missing than the audit suspects, the application may filter too.
    if missing_count <= group.suspected_loss_count:
        return 1, f"{text} {_name_suspicion(group.list_suspicions(Effect.LOST)[0])}"
    question, remedy = ("filter more", "extend") if link.filter else ("filter", "add")
    return 0, (
        f"{text} Does it {question}? If not, they are lost. If it does, {remedy} the setting where. Then set "
        "outputs_per_input: 1. Until then, the audit cannot find a loss."
    )


def _choose_most(group: Group, link: Link, other_writers: Sequence[str]) -> tuple[int | None, str]:
    counts = link.counts
    inputs = format_count(len(counts.decided), "sampled input")
    if other_writers:
        return None, (
            f"Its output also has records of {join_some(other_writers)}. Have you declared each writer? Then set "
            "outputs_per_input: 1. Without a max, the audit cannot find a repeat."
        )
    if counts.stray_count:
        outputs = format_count(counts.stray_count, "sampled output")
        text = f"{outputs} {plural(counts.stray_count, 'has', 'have')} no input."
        question = "Does it also write by a timer, or has the topic another writer?"
        suspicions = group.list_suspicions(Effect.ABORTED)
    elif counts.multiple_count:
        verb = plural(counts.multiple_count, "has", "have")
        text = (
            f"{counts.multiple_count:,} of {inputs} {verb} several outputs, up to {counts.most:,}."
        )
        question = "Is that intended?"
        is_usual = 2 * counts.multiple_count > len(counts.decided)
        suspicions = [] if is_usual else group.list_suspicions(Effect.REPEATED, Effect.ABORTED)
    else:
        return 1, ""
    if suspicions:
        return 1, f"{text} {_name_suspicion(suspicions[0])}"
    return None, (
        f"{text} {question} If not, set outputs_per_input: 1. Without a max, the audit cannot find a repeat."
    )


def _describe_pause(group: Group, link: Link, end_ms: int) -> str | None:
    """A declared group that has stopped fails the run, but this one may be retired, or run once a day."""
    waiting_ms = [event.timestamp_ms for event in link.inputs.events if not event.is_passed]
    since_ms = max(min(waiting_ms, default=end_ms), group.last_commit_ms or 0)
    if end_ms - since_ms <= _MAX_PAUSE_MS or group.list_suspicions(Effect.LOST):
        return None
    return (
        f"Its input has waited for {format_span(end_ms - since_ms)}. Should {group.name} be running? Then use this "
        "entry. If it runs on a schedule, add a line such as max_pause: 25h."
    )
