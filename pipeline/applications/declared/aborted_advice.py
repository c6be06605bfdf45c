"""What to do about an application that has read aborted records."""

from __future__ import annotations

from pipeline.settings.applications import DeclaredApplication


def repair_aborted(entry: DeclaredApplication) -> list[str]:
    return [
        "Set the option kafka.isolation.level of the source to read_committed. Keep the checkpoint."
        if entry.checkpoint
        else "Set isolation.level=read_committed for the consumer. In a Connect sink, the setting is "
        "consumer.override.isolation.level.",
        "Undo what the aborted records have caused in the output. Their producer may have sent the same events again "
        "in a committed transaction, and those must stay.",
    ]
