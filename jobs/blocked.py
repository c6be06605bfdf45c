"""`blocked`: asks a running cluster who blocks read_committed consumers. It needs no Spark and writes nothing."""

from dataclasses import replace

from pipeline.answers.live.blocked import Blocked
from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.connection import load_connection
from pipeline.bronze.cluster.fetch.batches import explain_error
from pipeline.bronze.cluster.messages import Unreachable
from pipeline.bronze.cluster.topic_scope import TopicScope, add_scope_doubt, fit_scope
from pipeline.bronze.cluster.visit.cluster import visit_cluster
from pipeline.bronze.cluster.visit.hang_logs import HangLogs
from pipeline.bronze.cluster.visit.pending_commits import PendingCommits, read_pending_commits
from pipeline.bronze.coverage.fetches.topic_scope import list_unknown_positions
from pipeline.bronze.ingest.redaction import redact_visit
from pipeline.model.errors import UsageError
from pipeline.model.escaping import quote_words
from pipeline.model.installation import get_launcher
from pipeline.replay.log_coverage import Tolerances
from pipeline.replay.markers.outcome import Records
from pipeline.replay.markers.visit_judgement import judge_visited
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.report.screen import make_console
from pipeline.settings import secret
from pipeline.settings.config import Config
from pipeline.settings.patterns import find_unmatched, fits, suggest
from pipeline.silver.producers.visited_records import replay_hangs
from pipeline.wire.sidecars.visit_file import OpenTransaction, Visit, VisitDoubt
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC


def run(requested: Config, style: str) -> int:
    """Prints the answer as `text` or `json`, and returns the exit code of its verdict."""
    cluster = requested.cluster
    connection = load_connection(
        cluster.bootstrap_server or "", cluster.command_config, cluster.map_address
    )
    with Client(connection) as client:
        config = fit_scope(requested, client.read_metadata(()).cluster_id)
        scope = TopicScope(client, config) if config.is_topic_scope else None
        topics = scope.config.selection.topics if scope else config.selection.topics
        visit = visit_cluster(client, topics, is_topic_scope=config.is_topic_scope)
        if topics and not visit.doubts and (pattern := find_unmatched(topics, visit.examined)):
            names = (
                () if config.redact else {key.topic for key in client.read_metadata().partitions}
            )
            raise UsageError(f"--topics: {pattern} fits no topic{suggest(pattern, names)}")
        pending = read_pending_commits(client, visit.open_transactions)
        selected = [
            txn for txn in visit.open_transactions if _may_concern(pending.get(txn), topics)
        ]
        visit = add_scope_doubt(replace(visit, open_transactions=tuple(selected)), requested)
        records: dict[OpenTransaction, Records] = {}
        if scope:
            of_groups = (VisitDoubt(row.message) for row in list_unknown_positions(scope.positions))
            visit = visit.with_doubts([*visit.list_doubts(), *of_groups])
            visit, unread = _date_hidden_owners(client, visit)
        else:
            records, unread = _read_logs(client, visit, config)
    options = ["--bootstrap-server", connection.bootstrap_server]
    if connection.command_config:
        options += ["--command-config", connection.command_config]
    options += [f"--map-address={mapping}" for mapping in cluster.map_address]
    options += ["--topics", topics] if topics else []
    answer = Blocked(
        visit,
        pending,
        config,
        records=records,
        unread=unread,
        address=(connection.bootstrap_server, connection.command_config),
        launcher=get_launcher(),
        own_options=quote_words(*options),
    )
    if config.redact:
        answer = _redact(answer)
    if style == "json":
        print(answer.format_json())
    else:
        answer.print_screen(make_console())
    return answer.verdict.exit_code


def _date_hidden_owners(client: Client, visit: Visit) -> tuple[Visit, dict[str, str]]:
    """Adds the age of the transactions without a visible owner. Also returns why some topics could not be read."""
    hidden = [txn for txn in visit.open_transactions if txn.hidden_since_ms is not None]
    if not hidden:
        return visit, {}
    logs = HangLogs(client, hidden)
    hidden.sort(key=lambda txn: txn.last_timestamp_ms)  # The limits may end the reading early.
    times = {txn: logs.find_open_time(txn) for txn in hidden}
    txns = tuple(txn.with_open_time(times.get(txn)) for txn in visit.open_transactions)
    return replace(visit, open_transactions=txns), logs.failures


def _read_logs(
    client: Client, visit: Visit, config: Config
) -> tuple[dict[OpenTransaction, Records], dict[str, str]]:
    """Returns what the logs say about the records of each hang, and why some topics could not be read."""
    hangs = [
        txn
        for txn in visit.open_transactions
        if judge_visited(txn, visit.transaction_version).outcome_basis
    ]
    if not hangs:
        return {}, {}
    try:
        logs = HangLogs(client, hangs)
    except Unreachable as error:
        return {}, {TXN_TOPIC: explain_error(error).cause}
    tolerances = Tolerances(config.marker_grace_ms, config.clock_skew_ms)
    records = replay_hangs(logs, tolerances, reads_user_topics=config.cluster.read_markers)
    return records, logs.failures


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
    records = {}
    for txn, renamed in zip(answer.visit.open_transactions, visit.open_transactions, strict=True):
        if txn in answer.records:
            records[renamed] = answer.records[txn]
        if txn in answer.pending:
            commits = {
                offset: row._replace(
                    group_id=names.name(row.group_id), topic=names.topic(row.topic)
                )
                for offset, row in answer.pending[txn].commits.items()
            }
            pending[renamed] = answer.pending[txn]._replace(commits=commits)
    unread = {names.topic(topic): cause for topic, cause in answer.unread.items()}
    return Blocked(visit, pending, config, records=records, unread=unread)
