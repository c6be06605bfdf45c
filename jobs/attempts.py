"""Notes in an output that an audit was attempted, so that `gate` does not pass on the run before it.

An audit can end long before it writes anything: the cluster is down, the copy is missing, or a setting is wrong.
"""

import argparse
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from jobs.messages import print_message
from pipeline.model.errors import AuditError, ConfigError, UsageError
from pipeline.model.text import sanitise
from pipeline.settings import yaml_file
from pipeline.settings.config import Config
from pipeline.storage import mirror_output, store, unfinished

STEPS = ("audit", "ingest", "replay", "detect")
_SOURCES = ("inputs", "cluster.bootstrap_server")
_OPTIONS = {
    "--input": "inputs",
    "--bootstrap-server": "cluster.bootstrap_server",
    "--output": "output",
    "--run-id": "run_id",
    "--conf": "conf",
}


@contextmanager
def note_attempt(config: Config) -> Iterator[None]:
    """Notes the audit that the block runs. The bundled sample has an output of its own.

    A step without a verdict is noted only if it fails, because repeating it leaves a completed run valid.
    """
    has_source = bool(config.inputs or config.cluster.bootstrap_server)
    has_verdict = config.stage in ("detect", "audit")
    if has_source and has_verdict:
        _mark(config.output, config.run_id)  # A killed process could not do it later.
    try:
        yield
    except BaseException:
        if has_source and not has_verdict:
            _mark(config.output, config.run_id)
        raise


def note_refused_arguments(step: str, arguments: Sequence[str]) -> None:
    """Notes an audit whose command line has a mistake, such as the empty value of an unset shell variable."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    for option, name in _OPTIONS.items():
        parser.add_argument(option, dest=name, nargs="?", const="", default=argparse.SUPPRESS)
    values = vars(parser.parse_known_args(arguments)[0])
    if step in ("audit", "ingest") and "output" in values:
        values.setdefault("inputs", "")  # The mistake may be in the name of that option.
    note_refused_settings(values | {"stage": step}, values.get("conf"))


def note_refused_settings(overrides: Mapping[str, Any], conf: str | None) -> None:
    """Notes an audit whose settings have a mistake, as far as they still say what it reads and where it writes."""
    if overrides.get("stage") not in STEPS:
        return
    # A file of settings may name the input. The later steps share that file, and normally read no input.
    may_name_source = conf is not None and overrides["stage"] in ("audit", "ingest")
    if not may_name_source and overrides.keys().isdisjoint(_SOURCES):
        return
    try:
        values = {**(yaml_file.read(os.path.expanduser(conf)).values if conf else {}), **overrides}
    except ConfigError:  # The caller reports a mistake in any case.
        values = dict(overrides)
    output = values.get("output", Config.model_fields["output"].default)
    run_id = values.get("run_id")
    if isinstance(output, str) and output.strip():
        _mark(os.path.expanduser(output), sanitise(str(run_id)) if run_id else None)


def _mark(output: str, run_id: str | None) -> None:
    """Only warns of a failure, so that the audit's own error is still shown."""
    try:
        store.check_address(output)
    except UsageError:
        return  # No run can be stored at such an address.
    try:
        if not mirror_output.is_claimed(output):
            unfinished.mark_attempt(output, run_id)
    except (AuditError, OSError) as error:
        text = f"this audit could not be noted in its output, so gate may pass on an earlier run: {error}"
        print_message("warning", text)
