"""Stores what an audit of a night needs, and what plain consumers and SQL saw in that night.

`python -m tests.lab.connectors.recording FILE.tar.xz` runs the three days, and stores their nights:

    night-N/kafka             a copy by `fetch --payloads`
    night-N/tables/NAME.json  the rows of a sink's table, one in each line
    night-N/seen/NAME.json    its input, its dead letters, its offsets, and the rows of its source table
"""

import json
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from confluent_kafka import Message

from tests.lab.connectors.guide import PIPELINES, Pipeline
from tests.lab.connectors.scenario import DEAD_LETTERS, SOURCE, Scenario, run_scenario
from tests.lab.fetching import run_fetch


def record_night(scenario: Scenario, folder: Path) -> None:
    for name in ("tables", "seen"):
        (folder / name).mkdir(parents=True)
    run_fetch(folder / "kafka", "--bootstrap-server", scenario.bootstrap, "--payloads")
    for pipeline in PIPELINES:
        lines = [json.dumps(row) + "\n" for row in scenario.read_rows(pipeline)]
        (folder / f"tables/{pipeline.name}.json").write_text("".join(lines))
        (folder / f"seen/{pipeline.name}.json").write_text(json.dumps(_observe(scenario, pipeline)))


def _observe(scenario: Scenario, pipeline: Pipeline) -> dict[str, Any]:
    positions = scenario.lab.ask.fetch_offsets(pipeline.group)
    seen: dict[str, Any] = {
        "records": [_describe(record) for record in scenario.consume(pipeline.topic)],
        "positions": [offset for _, offset in sorted(positions.items())],
    }
    if pipeline.primary_key:
        return seen | {"source_rows": scenario.postgres.read_rows(pipeline.name, SOURCE)}
    return seen | {"dead_letters": [_describe(record) for record in scenario.consume(DEAD_LETTERS)]}


def _describe(record: Message) -> dict[str, Any]:
    value = record.value()
    return {
        "partition": record.partition(),
        "offset": record.offset(),
        "key": (record.key() or b"").decode(),
        "value": None if value is None else value.decode(),
    }


def record_nights(file: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        with run_scenario(folder) as scenario:
            for number in scenario.run_days():
                record_night(scenario, folder / f"night-{number}")
        with tarfile.open(file, "w:xz") as archive:
            for night in sorted(folder.glob("night-*")):
                archive.add(night, night.name)


if __name__ == "__main__":
    record_nights(Path(sys.argv[1]))
