#!/usr/bin/env python3
"""Prints a short message about the summary.json on standard input, and posts it to $WEBHOOK_URL if that is set."""

from __future__ import annotations

import argparse
import html
import json
import os
import re
import sys
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

TEAMS = re.compile(r"(?i)https://[^/]*\.(logic\.azure|api\.powerplatform|webhook\.office)\.com[:/]")
NOT_PLAIN = re.compile(r"[^\w .,:;'()=/+%-]|:(?! )")
CHANGES = {"new": "New", "changed": "Changed"}
OUTCOMES = {"failed": "Failed", "unknown": "Could not be checked"}
LISTED_CHECKS = (
    "gate.findings",
    "gate.coverage",
)  # The problems and the doubts say more than these names.
MAX_PROBLEMS = 5
MAX_DOUBTS = 2


def describe_run(summary: dict[str, Any], pages: str) -> str:
    """Says what is new, where, and how many records it affects, and then what could not be checked."""
    lines = [f"Kafka transaction audit: {summary['verdict'].upper()}"]
    problems = summary.get("problems", [])[:MAX_PROBLEMS]
    for problem in problems:
        lines += describe_problem(problem)
    if rest := summary.get("problem_count", 0) - len(problems):
        lines.append(f"Further problems: {rest}")
    for check in summary["expectations"]:
        if check["outcome"] in OUTCOMES and check["name"] not in LISTED_CHECKS:
            lines.append(f"{OUTCOMES[check['outcome']]}: {check['name']}")
    doubts = summary["could_not_judge"]
    lines += [f"{OUTCOMES['unknown']}: {doubt}" for doubt in doubts[:MAX_DOUBTS]]
    if doubts[MAX_DOUBTS:]:
        lines.append("The report lists more that could not be checked.")
    link = f"{pages.rstrip('/')}/runs/{summary['run_id']}/report.html"
    return "\n".join([*map(make_plain, lines), link])


def describe_problem(problem: dict[str, Any]) -> list[str]:
    unproven = "" if problem["certainty"] == "proven" else ", unproven"
    change = CHANGES.get(problem["change"], "Still open")
    return [
        f"{change} ({problem['severity']}{unproven}): {problem['title']}",
        f"  Where: {problem['where']}. Records: {problem['records']}. Id: {problem['finding_id'][:12]}",
    ]


def make_plain(line: str) -> str:
    """Encodes what a chat could read as a mention, a link or markup. A group may have the name `@channel`."""
    return NOT_PLAIN.sub(lambda match: quote(match[0], safe=""), line)


def build_body(message: str, url: str) -> dict[str, Any]:
    """A workflow of Microsoft Teams accepts a plain text too, but then posts nothing: it needs an Adaptive Card."""
    style = os.environ.get("WEBHOOK_FORMAT") or ("teams" if TEAMS.match(url) else "text")
    if style == "text":
        return {"text": html.escape(message, quote=False)}
    if style != "teams":
        sys.exit(
            "notify.py: the message was not delivered: WEBHOOK_FORMAT is neither text nor teams"
        )
    lines = message.splitlines()
    card = {
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.2",
        # Unlike a TextBlock, a TextRun is not read as Markdown.
        "body": [
            {"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": line}]}
            for line in lines
        ],
    }
    if lines[-1].startswith(("https://", "http://")):
        card["actions"] = [{"type": "Action.OpenUrl", "title": "Open the report", "url": lines[-1]}]
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
    return {"type": "message", "attachments": [attachment]}


def post(message: str, url: str) -> None:
    """Exits with 1 when the chat did not take the message. The address is a secret and is never printed."""
    body = json.dumps(build_body(message, url)).encode()
    try:
        with urlopen(
            Request(url, body, {"Content-Type": "application/json"}), timeout=30
        ) as answer:
            if answer.url == url:
                return
            cause = "WEBHOOK_URL redirects to another address"
    except HTTPError as error:
        cause = f"the chat answered {error.code}"
    except OSError as error:
        cause = str(error)
    except ValueError, HTTPException:
        cause = "WEBHOOK_URL is not the address of a web server"
    sys.exit(f"notify.py: the message was not delivered: {cause}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pages", required=True, help="address or path of the audit's output")
    parser.add_argument(
        "--otherwise", default="It left no summary.", help="what to say without a summary"
    )
    parser.add_argument("--note", help="a line to add to the message")
    arguments = parser.parse_args()
    try:
        message = describe_run(json.load(sys.stdin), arguments.pages)
    except ValueError, KeyError, TypeError:
        message = f"Kafka transaction audit: NO RESULT for {arguments.pages}\n{arguments.otherwise}"
    if arguments.note:
        message += f"\n{arguments.note}"
    sys.stdout.write(message + "\n")
    if url := os.environ.get("WEBHOOK_URL"):
        post(message, url)


if __name__ == "__main__":
    main()
