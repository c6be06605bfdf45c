"""Adds to the summary of an earlier release the values that it stored only as sentences, or not at all."""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from pipeline.earlier_releases.sentences import find_named_partitions
from pipeline.model.grouping import group_values

_PLACE = re.compile(r"[\w.-]+-\d+@\d+")
_FLOW_KINDS = ("same_keys", "subset", "fan_out", "same_order")
_OWN_IDENTITY = re.compile(r"\([^)]*\)")
_MAY_HANG = "may hang: "
_UNFINISHED = "the newest audit did not finish: run it again, or name an earlier run with --run-id"
_DUMP_COMMAND = "kafka-dump-log.sh --deep-iteration --files <segment.log>"
_TOOL_TABLE = re.compile(r"output of kafka-(transactions|consumer-groups)\.sh")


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


def recover_options(summary: Any) -> set[str]:
    """Returns the options of a run of output format 1, which stores no selection, but its command line."""
    return {word.partition("=")[0] for word in summary.get("judged_by", summary)["command_line"]}


def may_have_selection(summary: Mapping[str, Any]) -> bool:
    """Whether `findings.jsonl` may hold only some findings. Output format 1 does not say what was selected."""
    return bool(summary.get("selection", summary.get("version") == "1.0.0"))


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
