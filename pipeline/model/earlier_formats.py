"""What the outputs of earlier releases store differently. Every later release has to open them.

Most differences need no code: a table that an output lacks is empty, and a column that a file lacks is null.
Where a release stored only a sentence, this module translates it into values. No other code reads our own sentences.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from pipeline.model.advice import (
    ANY_CLUSTER,
    READ_COMMITTED_IN_SPARK,
    Advice,
    Role,
    Step,
    are_plain,
)
from pipeline.model.grouping import group_values

SHARED_FOLDERS = {
    **dict.fromkeys(("coordinator_step", "transaction", "owner"), "silver/coordinator"),
    **dict.fromkeys(("partition_txn", "transaction_partition"), "silver/partition_history"),
}
"""Output formats 1 and 2 store these tables together, told apart by `kind`. They do not store derived tables."""

INDEXED_COLUMNS = "delta.dataSkippingNumIndexedCols"
"""The property of a Delta table that says for how many columns its log has statistics."""

_PARTITION = re.compile(r"(?<![\w.-])([\w.-]+)-(\d{1,9})(?![\w-])")
_PLACE = re.compile(r"[\w.-]+-\d+@\d+")
_FLOW_KINDS = ("same_keys", "subset", "fan_out", "same_order")
_OWN_IDENTITY = re.compile(r"\([^)]*\)")
_MAY_HANG = "may hang: "
_UNFINISHED = "the newest audit did not finish: run it again, or name an earlier run with --run-id"
_DUMP_COMMAND = "kafka-dump-log.sh --deep-iteration --files <segment.log>"
_TOOL_TABLE = re.compile(r"output of kafka-(transactions|consumer-groups)\.sh")
_SHELL_WORD = r"""(?:[\w@%+=:,./-]|'[^']*'|"'")+"""
_COMMAND = re.compile(
    rf"kafka-[a-z-]+\.sh (?:{ANY_CLUSTER}|--bootstrap-server {_SHELL_WORD}(?: --command-config {_SHELL_WORD})?)"
    r"(?: [A-Za-z0-9._:/=@-]+)+(?=$|[;.)]|:? [A-Za-z(])"
)
_COMMITTED_ELSEWHERE = "another partition has a COMMIT marker of the transaction."
_TORN_BY_EPOCH = "and each transaction of this producer has its own epoch."
_TORN_BY_NEXT_MARKER = (
    "its own marker never came, and the next one of its producer ended its records"
)
_CHANGE_ISOLATION_AT_ONCE = (
    "Set the option kafka.isolation.level of the source to read_committed. Keep the checkpoint."
)
SEGMENT_CACHE = "bronze/_readings"
"""Up to 1.3.0, full audits cached decoded segments in this folder of the output. A run removes it."""
SEGMENT_CACHE_FILES = re.compile(r"[0-9a-f]{40}\.parquet")


def rests_on_other_partition(explanation: str) -> bool:
    """Whether a hang or a torn transaction of 1.5.0 took its outcome from a marker of the same epoch elsewhere."""
    return _COMMITTED_ELSEWHERE in explanation or _TORN_BY_EPOCH in explanation


def is_torn_by_next_marker(explanation: str) -> bool:
    """Whether a release up to 1.5.0 called a transaction torn because it had lost its marker."""
    return _TORN_BY_NEXT_MARKER in explanation


def lacks_statistics(properties: Mapping[str, str]) -> bool:
    """Whether a Delta table has the properties of output formats 1 and 2, which turn its statistics off."""
    return properties.get(INDEXED_COLUMNS) == "0"


def add_typed_values(summary: Any) -> None:
    """Adds the keys that a summary of an earlier release lacks, by reading its sentences."""
    texts = summary.get("detectors", {})
    extents = summary.setdefault(
        "detector_extents", {code: _infer_extent(text) for code, text in texts.items()}
    )
    if "unmet_needs" not in summary:
        summary["unmet_needs"] = {
            code: text.removeprefix("not attempted: ")
            for code, text in texts.items()
            if extents.get(code) == "not_attempted"
        }
    for judgement in (summary, summary.get("main_judgement", {}).get("summary", {})):
        for check in judgement.get("expectations", ()):
            _add_rule_topics(check)
    if "doubts" in summary:
        return
    for check in summary.get("expectations", ()):
        is_rule = check["name"].startswith(("records.", "suites."))
        if is_rule and (place := _PLACE.search(" ".join(check["evidence"]))):
            check["first_place"] = place[0]
    kinds = dict.fromkeys(summary.get("lost_proofs", {}).values(), "lost_proof")
    kinds[_UNFINISHED] = "unfinished_audit"
    for code in summary.get("gate", {}).get("require") or ():
        if extents.get(code) not in ("whole", "with_exceptions"):
            text = texts.get(code, "there is no such detector")
            kinds[f"{code} is required: {text}"] = "unmet_requirement"
    summary["doubts"] = [
        {
            "kind": kinds.get(text) or _infer_doubt_kind(text),
            "message": text.removeprefix(_MAY_HANG),
            "partitions": dict(group_values(find_named_partitions(text))),
        }
        for text in summary.get("could_not_judge", ())
    ]


def _add_rule_topics(check: Any) -> None:
    """Up to 1.6.0, only the name of a rule has its topics: `records.same_keys.a+b(value):c:deduplicates`."""
    if check["name"].startswith("records.") and "target_topics" not in check:
        name = _OWN_IDENTITY.sub("", check["name"]).removeprefix("records.")
        kind, _, rest = name.partition(".")
        sources = ""
        if kind in _FLOW_KINDS:
            sources, _, rest = rest.partition(":")
        check["source_topics"] = sources.split("+") if sources else []
        check["target_topics"] = rest.partition(":")[0].split("+")


def _infer_extent(text: str) -> str:
    if text.startswith("judged"):
        return "whole" if text == "judged" else "with_exceptions"
    return "not_attempted" if text.startswith("not attempted") else "part"


def _infer_doubt_kind(text: str) -> str:
    """Recognises the kinds of doubt that reports treat in a special way."""
    if text.startswith(_MAY_HANG):
        return "may_hang"
    if _DUMP_COMMAND in text:
        return "needs_dump"
    return "tool_table" if _TOOL_TABLE.search(text) else "unspecified"


def find_named_partitions(text: str) -> tuple[tuple[str, int], ...]:
    """Returns the topic and number of each partition that a sentence names."""
    return tuple((topic, int(number)) for topic, number in _PARTITION.findall(text))


def recover_options(summary: Any) -> set[str]:
    """Returns the options of a run of output format 1, which stores no selection, but its command line."""
    return {word.partition("=")[0] for word in summary.get("judged_by", summary)["command_line"]}


def may_have_selection(summary: Mapping[str, Any]) -> bool:
    """Whether `findings.jsonl` may hold only some findings. Output format 1 does not say what was selected."""
    return bool(summary.get("selection", summary.get("version") == "1.0.0"))


def recover_advice(row: Mapping[str, Any]) -> Advice:
    """Finds the commands in a finding that has only the text of its advice, and no `advice_steps`."""
    text = row["advice"] or ""
    if not are_plain(row["topic"], row["transactional_id"], row["group_id"]):
        # Such a name could pass for a command.
        return Advice(Step(text, role=Role.RUNNING_TEXT))
    steps = []
    end = 0
    for match in _COMMAND.finditer(text):
        command = match[0].rstrip(".:")
        steps.append(Step(text[end : match.start()], command, role=Role.RUNNING_TEXT))
        end = match.start() + len(command)
    return Advice(*steps, Step(text[end:], role=Role.RUNNING_TEXT))


_IRREVERSIBLE_WORDS = frozenset(
    ("abort", "forceTerminateTransaction", "--reset-offsets", "--delete-offsets")
)
_IRREVERSIBLE_TEXT = re.compile(
    r"Rebuild the replica on |Of the rows of each |Compare the rows of each repeated |Before the group reads again, "
)


def guess_marks(advice: Advice) -> Advice:
    """Releases up to 1.9.0 stored no `advice_marks`, so the commands and the first words of the steps have to tell."""

    def mark(step: Step) -> Step:
        words = (step.command or "").split()
        if _IRREVERSIBLE_WORDS.intersection(words) or _IRREVERSIBLE_TEXT.match(step.text):
            return step._replace(is_irreversible=True)
        if "describe" in words or "--describe" in words:
            return step._replace(settles=())
        return step._replace(saves_records=step.text.startswith(("Save the ", "Back up the ")))

    return Advice(*(Advice(mark(step)) for step in advice.paragraphs))


def correct_advice(advice: Advice) -> Advice:
    """Replaces a step of releases up to 1.8.0 that stops a Spark job if a transaction is open in its input."""
    if not any(_CHANGE_ISOLATION_AT_ONCE in step.text for step in advice.paragraphs):
        return advice
    return advice.convert(
        lambda text: text.replace(_CHANGE_ISOLATION_AT_ONCE, READ_COMMITTED_IN_SPARK)
    )


def add_gate_facts(summary: Any) -> None:
    """Adds what `gate` needs to judge a run again. Of the keys, earlier releases stored only each layer's outcome."""
    summary.setdefault("lost_proofs", {})
    counts = {
        check["name"].removesuffix(".keys"): check["offences"]
        for check in summary["expectations"]
        if check["name"].endswith(".keys") and check["outcome"] in ("passed", "failed")
    }
    summary.setdefault("duplicate_keys", counts)


def are_findings_intact(summary: Mapping[str, Any], digest: str, count: int) -> bool:
    """Compares stored findings with the summary of their run. Earlier releases stored only how many there were."""
    if stored_digest := summary.get("findings_digest"):
        return bool(stored_digest == digest)
    return bool(count >= sum(summary["counts"]["by_status"].values()))


def has_only_sets(measured: Mapping[str, Any]) -> bool:
    """Whether `records` of a summary is of a release that compared neither tombstones nor how often a key occurs."""
    return "patterns" not in measured


def may_hide_differences(
    measured: Mapping[str, Any], sources: Iterable[str], targets: Iterable[str]
) -> bool:
    """Whether only sets of keys were compared, although the topics differ in their numbers of records or tombstones."""

    def count(topics: Iterable[str]) -> tuple[int, int]:
        totals = [measured["topics"][topic] for topic in topics]
        return sum(row["records"] for row in totals), sum(row["tombstones"] for row in totals)

    return has_only_sets(measured) and count(sources) != count(targets)


def infer_is_key_given(redaction: Mapping[str, Any]) -> bool:
    """Up to 1.2.0, only the sentence in a summary says that the run made up its redaction key."""
    return bool(redaction.get("is_key_given", "No key was given" not in redaction.get("text", "")))


def count_lagging_replicas(note: str) -> int | None:
    """Reads the note of a visit that, up to 1.5.0, named neither its check nor the brokers."""
    match = re.fullmatch(r"the check left out (\d[\d,]{0,12}) replicas? outside the ISR\.", note)
    return int(match[1].replace(",", "")) if match else None
