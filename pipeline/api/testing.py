"""What the fixture `kafka_audit` does."""

from __future__ import annotations

import os
import re
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from pipeline.api.runs import Place, Run, build_config, run_audit
from pipeline.cluster.fetch import connect
from pipeline.cluster.fetch_plan import Planner
from pipeline.cluster.messages import LATEST
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

_POLL_S = 0.5


class KafkaAudit:
    """Audits running brokers, each time into a new folder below `folder`. All audits share one Spark session."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def __call__(
        self,
        bootstrap_servers: str | list[str],
        *,
        topics: str | list[str] | None = None,
        wait_s: float = 10,
        command_config: Place | None = None,
        conf: Place | None = None,
        settings: Mapping[str, object] | None = None,
        spark: SparkSession | None = None,
        **rules: object,
    ) -> Run:
        """Returns the run; only its `assert_passed` fails a test. The other arguments are those of `audit`.

        Args:
            topics: Judge only these, if tests share a broker.
            wait_s: How long at most to wait until the topics of the rules stand still and have no open transaction.
            rules: The settings of `gate.records`, such as `unique="invoices"`.
        """
        test = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" ")[0].partition("::")[2]
        self._folder.mkdir(parents=True, exist_ok=True)
        output = tempfile.mkdtemp(prefix=re.sub(r"(?a)\W", "_", test)[:60] + "-", dir=self._folder)
        overrides = {**(settings or {}), **{f"gate.records.{name}": rules[name] for name in rules}}
        if topics is not None:
            overrides["selection.topics"] = topics
        config = build_config(
            bootstrap_servers=bootstrap_servers,
            command_config=command_config,
            output=output,
            conf=conf,
            settings=overrides,
        )
        _wait_until_quiet(config, wait_s)
        return run_audit(config, spark)


def _wait_until_quiet(config: Config, wait_s: float) -> None:
    """A commit returns before its markers are written. What still moves after the wait is left to the audit."""
    deadline, patterns = time.monotonic() + wait_s, ",".join(config.gate.records.topics)
    with connect(config) as client:
        planner = Planner(client, config, ())
        keys = [key for key in planner.metadata.partitions if fits(key.topic, patterns)]
        while keys and time.monotonic() < deadline:
            stable_offsets = planner.list_offsets(keys, LATEST, read_committed=True)
            time.sleep(_POLL_S)
            if planner.list_offsets(keys, LATEST) == stable_offsets:
                return
