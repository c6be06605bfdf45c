"""`blocked`: asks a running cluster who blocks read_committed consumers. It needs no Spark and writes nothing."""

from __future__ import annotations

import shlex
from dataclasses import replace

from pipeline.cluster.client import Client
from pipeline.cluster.connection import load_connection
from pipeline.cluster.pending_commits import PendingCommits, read_pending_commits
from pipeline.cluster.visit import visit_cluster
from pipeline.ingest.redaction import redact_visit
from pipeline.model.advice import ANY_CLUSTER
from pipeline.model.errors import UsageError
from pipeline.model.installation import LAUNCHER, get_launcher
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.report.blocked import Blocked
from pipeline.report.screen import make_console
from pipeline.settings import secret
from pipeline.settings.config import Config
from pipeline.settings.patterns import find_unmatched, fits, suggest
from pipeline.wire.sidecars.visit_file import OpenTransaction
from schemas.codes import OFFSETS_TOPIC


def run(config: Config, style: str) -> int:
    """Prints the answer as `text` or `json`, and returns the exit code of its verdict."""
    topics, cluster = config.selection.topics, config.cluster
    connection = load_connection(
        cluster.bootstrap_server or "", cluster.command_config, cluster.map_address
    )
    with Client(connection) as client:
        visit = visit_cluster(client, topics)
        if topics and not visit.doubts and (pattern := find_unmatched(topics, visit.examined)):
            names = (
                () if config.redact else {key.topic for key in client.read_metadata().partitions}
            )
            raise UsageError(f"--topics: {pattern} fits no topic{suggest(pattern, names)}")
        pending = read_pending_commits(client, visit.open_transactions)
    selected = [txn for txn in visit.open_transactions if _may_concern(pending.get(txn), topics)]
    options = ["--bootstrap-server", connection.bootstrap_server]
    if connection.command_config:
        options += ["--command-config", connection.command_config]
    audit = [*options, *(f"--map-address={mapping}" for mapping in cluster.map_address)]
    audit += ["--topics", topics] if topics else []
    answer = Blocked(
        replace(visit, open_transactions=tuple(selected)),
        pending,
        config,
        tool_options=shlex.join(options),
        audit_command=f"{get_launcher()} {shlex.join(audit)} --output audit-output",
    )
    if config.redact:
        answer = _redact(answer)
    if style == "json":
        print(answer.format_json())
    else:
        answer.print_screen(make_console())
    return answer.verdict.exit_code


def _may_concern(pending: PendingCommits | None, topics: str | None) -> bool:
    """An offset commit is left out only if it is known to be about other topics."""
    if topics is None or pending is None or not pending.is_complete or fits(OFFSETS_TOPIC, topics):
        return True
    return any(fits(commit.topic, topics) for commit in pending.commits.values())


def _redact(answer: Blocked) -> Blocked:
    config = answer.config
    key = secret.read(config.redact_key_file) or secret.generate_key()
    names = Pseudonyms(key, config.health.application_pattern, [])
    visit = redact_visit(answer.visit, names)
    pending: dict[OpenTransaction, PendingCommits] = {}
    for txn, renamed in zip(answer.visit.open_transactions, visit.open_transactions, strict=True):
        if txn in answer.pending:
            commits = {
                offset: row._replace(
                    group_id=names.name(row.group_id), topic=names.topic(row.topic)
                )
                for offset, row in answer.pending[txn].commits.items()
            }
            pending[renamed] = answer.pending[txn]._replace(commits=commits)
    return Blocked(visit, pending, config, ANY_CLUSTER, f"{LAUNCHER} {ANY_CLUSTER} --output DIR")
