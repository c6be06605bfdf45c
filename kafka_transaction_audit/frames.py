"""Lets the setting `applications` take a DataFrame as a table."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from hashlib import sha256
from typing import TYPE_CHECKING, Any

from pipeline.model.errors import UsageError
from pipeline.settings.applications import name_stored_application

if TYPE_CHECKING:
    from pyspark.sql import SparkSession


@contextmanager
def name_frames(
    settings: Mapping[str, Any] | None, spark: SparkSession | None
) -> Iterator[tuple[dict[str, Any], SparkSession | None]]:
    """Yields the settings with a temporary view in place of each DataFrame, and the session that has these views.

    The ids of findings depend on the name of a view, so that name depends only on its application.
    """
    named = dict(settings or {})
    frame_counts = Counter[str]()
    declared = named.get("applications")
    entries: list[Any] = list(declared) if isinstance(declared, list | tuple) else [declared]
    views = ExitStack()

    def replace_frames(output: Any, owner: str) -> Any:
        nonlocal spark
        if isinstance(output, list | tuple):
            return [replace_frames(item, owner) for item in output]
        rows: Any = output.get("table") if isinstance(output, Mapping) else None
        if not hasattr(rows, "sparkSession"):
            return output
        spark = spark or rows.sparkSession
        frame_counts[owner] += 1
        digest = sha256(ascii((owner, frame_counts[owner])).encode()).hexdigest()
        name = f"dataframe_{digest[:8]}"
        rows.createOrReplaceTempView(name)
        views.callback(rows.sparkSession.catalog.dropTempView, name)
        if not spark.catalog.tableExists(name):
            raise UsageError(
                "a DataFrame in applications belongs to another Spark session than the audit. "
                "Create all of them in the session that you pass as spark."
            )
        return {**output, "table": name}

    with views:
        for number, entry in enumerate(entries):
            if isinstance(entry, Mapping):
                owner = name_stored_application(entry)
                sides = (side for side in ("outputs", "sent") if side in entry)
                entries[number] = {
                    **entry,
                    **{side: replace_frames(entry[side], owner) for side in sides},
                }
        if frame_counts:
            named["applications"] = entries
        yield named, spark
