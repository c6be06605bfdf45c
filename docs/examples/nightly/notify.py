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
from urllib.request import Request, urlopen

TEAMS = re.compile(r"(?i)https://[^/]*\.(logic\.azure|api\.powerplatform|webhook\.office)\.com[:/]")


def describe_run(summary: dict[str, Any], pages: str) -> str:
    """Names no id from the logs: in a chat, an id such as `@channel` would call everybody."""
    counts = summary["counts"]["by_severity"]
    severities = [name for name in ("critical", "major", "minor", "info") if counts.get(name)]
    lines = [
        f"Kafka transaction audit: {summary['verdict'].upper()}",
        "Findings: " + (", ".join(f"{counts[name]} {name}" for name in severities) or "none"),
    ]
    if classes := summary["counts"]["by_class"]:
        lines.append("Kinds: " + ", ".join(sorted(classes)))
    for outcome, label in (("failed", "Failed"), ("unknown", "Could not be checked")):
        if names := [
            check["name"] for check in summary["expectations"] if check["outcome"] == outcome
        ]:
            lines.append(f"{label}: {', '.join(names)}")
    return "\n".join([*lines, f"{pages.rstrip('/')}/runs/{summary['run_id']}/report.html"])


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
    except (ValueError, HTTPException):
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
    except (ValueError, KeyError, TypeError):
        message = f"Kafka transaction audit: NO RESULT for {arguments.pages}\n{arguments.otherwise}"
    if arguments.note:
        message += f"\n{arguments.note}"
    sys.stdout.write(message + "\n")
    if url := os.environ.get("WEBHOOK_URL"):
        post(message, url)


if __name__ == "__main__":
    main()
