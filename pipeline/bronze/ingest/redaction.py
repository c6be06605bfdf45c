"""Implements `redact: true`: replaces names with pseudonyms directly after reading.

Every row that is read passes `redact_batch` before it is written, and what the driver knows of the input passes
`redact_plan`. So tables, files, pages, logs and messages are made of pseudonyms and nothing else.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.bronze.coverage import read_ranges
from pipeline.bronze.ingest.entry import Row
from pipeline.bronze.inputs.inventory import LOG, LogDir, Offsets, Plan
from pipeline.earlier_releases.summaries import infer_is_key_given
from pipeline.model.errors import AuditError, ConfigError, UsageError
from pipeline.model.summary import Summary
from pipeline.model.text import sanitise
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.settings import secret
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits, split
from pipeline.settings.record_rules import is_pattern
from pipeline.storage import store
from pipeline.storage.ownership import NAMES_NOTE
from pipeline.wire.sidecars.visit_file import (
    OpenTransaction,
    Visit,
    VisitDoubt,
    describe_follower_transactions,
)
from schemas.codes import TXN_TOPIC

AS_THEY_ARE = "as they are"
PSEUDONYMS = "as pseudonyms (redact: true)"
KEY_NAME = "key_name"
COUNTS = "transaction_state_partitions"
ONE_RUN_KEY = "one run"
"""Stands for every key that a run made up for itself. No other run can have it."""
_PSEUDONYM = re.compile(r"(?:connect-cluster-)?id[0-9a-f]{16}\S*")
_ERROR_CODE = re.compile(r"\((?:TOPIC|TRANSACTIONAL_ID|CLUSTER)_AUTHORIZATION_FAILED\)")
_DETAIL_NAMES = ("group_id", "member_id")
_DETAIL_TOPICS = ("topic", "source_topics", "changelog_topics", "repartition_topics")
_NAME_FIELD = re.compile("|".join(f'"{field}"' for field in (*_DETAIL_NAMES, "topic")))


class Redaction(NamedTuple):
    """The pseudonyms of a run. If the user gave the key (`is_given`), they are the same in every run with it."""

    names: Pseudonyms
    is_given: bool

    def summarise(self) -> dict[str, Any]:
        """Returns the entry for the summary of the run."""
        text = (
            "ids are replaced with pseudonyms, which are the same in every run with this key"
            if self.is_given
            else (
                "ids are replaced with pseudonyms. No key was given, so they cannot be compared with those of "
                "other runs"
            )
        )
        return {
            "text": text,
            KEY_NAME: self.names.key_name(),
            "is_key_given": self.is_given,
            COUNTS: list(self.names.counts),
        }


def prepare_redaction(config: Config, plan: Plan) -> Redaction | None:
    """Returns the redaction of a run, or None if names are written as they are."""
    if not config.redact:
        return None
    user_key = secret.read(config.redact_key_file)
    counts = {
        read_ranges.count_partitions(plan, copy, TXN_TOPIC, config.transaction_state_partitions)
        for copy in {log_dir.copy for log_dir in plan.log_dirs}
    }
    partition_counts = [count for count in counts if count]
    names = Pseudonyms(
        user_key or secret.generate_key(), config.health.application_pattern, partition_counts
    )
    return Redaction(names, user_key is not None)


class _Blanks(Pseudonyms):
    """Gives all names of one form the same pseudonym."""

    def _digest(self, text: str, digits: int) -> str:
        return "0" * digits


def hash_settings(config: Config, redacting: Redaction | None, plan: Plan) -> str:
    """Returns the hash that reports show for the settings as the user gave them.

    With `redact`, it must not let anybody try out likely names. Pseudonyms under a key of one run would change it
    every time, so then the names are left out.
    """
    if redacting is None:
        return config.fingerprint()
    names = redacting.names if redacting.is_given else _Blanks(b"")
    return redact_settings(config, names, plan).fingerprint()


def redact_settings(config: Config, names: Pseudonyms, plan: Plan) -> Config:
    """Returns the settings that apply once names are pseudonyms.

    Raises:
        UsageError: `--topics` or a record rule matches a topic whose name is a pseudonym.
    """
    glob = config.selection.topics
    for topic in sorted({replica.topic for replica in plan.replicas}):
        if glob is not None and fits(topic, glob) and names.topic(topic) != topic:
            raise UsageError(
                "--topics matches a topic that Kafka Streams named after an application, and redact: true replaces "
                "such names with pseudonyms. Leave out --topics or redact."
            )
        records = config.gate.records
        for pattern in filter(
            is_pattern, [*records.topics, *(entry.topic for entry in records.formats)]
        ):
            if fits(topic, pattern) != fits(names.topic(topic), pattern):
                raise UsageError(
                    "a pattern in gate.records depends on the name of a topic that redact: true replaces with a "
                    "pseudonym. Write the full names of Kafka Streams topics."
                )
    redacted = redact_policy(config, names)
    health = config.health.model_copy(update={"application_pattern": None})
    return redacted.model_copy(update={"health": health})


def redact_policy(config: Config, names: Pseudonyms) -> Config:
    """Replaces the names in the selection, the suppressions, the applications and the rules on records with pseudonyms.

    Raises:
        ConfigError: Ids are given as a pattern, which cannot match pseudonyms.
    """

    def redact_ids(model: Any, group_field: str) -> Any:
        redactors = {"transactional_id": names.transactional_id, group_field: names.name}
        ids = {
            field: _redact_exact_names(getattr(model, field), redactors[field])
            for field in redactors
        }
        return model.model_copy(update=ids)

    suppressions = tuple(
        suppression.model_copy(update={"scope": redact_ids(suppression.scope, "group_id")})
        for suppression in config.suppressions
    )
    records = config.gate.records.rename_topics(names.topic)
    applications = tuple(
        entry.redact(
            lambda name: name if _PSEUDONYM.fullmatch(name) else names.name(name), names.topic
        )
        for entry in config.applications
    )
    accepted = (
        part if is_pattern(part) else names.topic(part) for part in split(config.accept_gaps or "")
    )
    changes = {
        "accept_gaps": config.accept_gaps and ",".join(accepted),
        "applications": applications,
        "gate": config.gate.model_copy(update={"records": records}),
        "selection": redact_ids(config.selection, "group"),
        "suppressions": suppressions,
    }
    return config.model_copy(update=changes)


def redact_policy_for_rejudge(config: Config, summary: Summary) -> Config:
    """Returns the policy for judging a stored run again, with pseudonyms if that run was redacted.

    Raises:
        ConfigError: Selection or suppressions name ids, and the key differs from that of the run.
        UsageError: The settings ask for pseudonyms, but the run holds real names.
    """
    stored_redaction = summary.get("redaction")
    if config.redact and stored_redaction is None:
        raise UsageError(
            f"the settings have redact: true, but run {sanitise(summary['run_id'])} was audited without it. Its "
            "reports hold the real names, and only an audit can replace them. To get a report with pseudonyms, "
            "audit the input again with these settings and a new --output"
        )
    return config if stored_redaction is None else redact_later_policy(config, stored_redaction)


def redact_later_policy(config: Config, stored_redaction: Mapping[str, Any]) -> Config:
    """Does what `redact_policy` does with the key of a stored run. It raises like `redact_policy_for_rejudge`."""
    key = secret.read(config.redact_key_file)
    names = Pseudonyms(
        key or secret.generate_key(), config.health.application_pattern, stored_redaction[COUNTS]
    )
    redacted = redact_policy(config, names)
    if redacted != config and names.key_name() != stored_redaction[KEY_NAME]:
        raise ConfigError(
            "the ids of this run are pseudonyms that were made with another key. Give the same "
            f"{secret.VARIABLE} or redact_key_file as in that run, or give the pseudonyms instead of the ids"
        )
    return redacted


def claim(output: str, is_redacted: bool) -> None:
    """Records whether an output root holds names or pseudonyms, before any table is written.

    They cannot share a root, because a finding of an earlier run is written again with its names. Runs that stop early
    or are killed leave tables too.

    Raises:
        UsageError: The output root holds the other kind.
    """
    note = store.join(output, NAMES_NOTE)
    wanted = PSEUDONYMS if is_redacted else AS_THEY_ARE
    if not store.exists(note):
        store.write_bytes(note, wanted.encode())
    noted = store.read_text(note)
    if noted != wanted:
        raise UsageError(
            f"the runs in this output store names {noted}, and an output cannot mix redacted runs with "
            "others. Use another --output"
        )


def get_key_name(redaction: Mapping[str, Any] | None) -> str | None:
    """Returns `gold.proof.key_name` for this entry of a summary."""
    if redaction is None:
        return None
    return str(redaction[KEY_NAME]) if infer_is_key_given(redaction) else ONE_RUN_KEY


def find_comparable_runs(history: Sequence[Row], redaction: Mapping[str, Any] | None) -> list[Row]:
    """Returns the earlier runs, except those with pseudonyms of another key than in this entry of a summary."""
    key_name = None if redaction is None else redaction[KEY_NAME]
    runs = []
    for row in history:
        stored_redaction = json.loads(row["summary"]).get("redaction")
        if stored_redaction is None or stored_redaction[KEY_NAME] == key_name:
            runs.append(row)
    return runs


def _redact_exact_names(patterns: str | None, name: Callable[[str], str]) -> str | None:
    if patterns is None:
        return None
    named = [part for part in split(patterns) if not _PSEUDONYM.fullmatch(part)]
    if any(map(is_pattern, named)):
        raise ConfigError(
            "with redact: true, no pattern can match a transactional id or a group, because they become pseudonyms. "
            "Give exact ids, or pseudonyms from an earlier run with the same key."
        )
    return ",".join(name(part) if part in named else part for part in split(patterns))


def redact_plan(plan: Plan, names: Pseudonyms) -> Plan:
    """Replaces all displayed names of a plan with pseudonyms. The paths from which files are read stay."""
    return replace(
        plan,
        roots=tuple(f"input {number}" for number in range(1, len(plan.roots) + 1)),
        working_folder=None,
        log_dirs=tuple(_redact_log_dir(log_dir, names) for log_dir in plan.log_dirs),
        replicas=tuple(
            replace(
                replica,
                replica_id=names.number(replica.replica_id),
                topic=names.topic(replica.topic),
                # The name of a text or an export is hidden even if it looks like that of a partition.
                name=(names.partition_path if replica.source == LOG else names.path)(replica.name),
                log_dir_path=names.path(replica.log_dir_path),
            )
            for replica in plan.replicas
        ),
        files=tuple(
            replace(
                file,
                replica_id=names.number(file.replica_id),
                segment_id=names.number(file.segment_id),
                topic=names.topic(file.topic),
                name=names.path(file.name),
                text_name=file.text_name and names.path(file.text_name),
            )
            for file in plan.files
        ),
        skipped=tuple(replace(file, name=names.path(file.name)) for file in plan.skipped),
        unread=tuple(replace(file, name=names.path(file.name)) for file in plan.unread),
        histories={
            copy: history.rename_topics(names.topic) for copy, history in plan.histories.items()
        },
    )


def _redact_log_dir(log_dir: LogDir, names: Pseudonyms) -> LogDir:
    def redact_offsets(checkpoint: Offsets) -> Offsets:
        return {(names.topic(topic), number): end for (topic, number), end in checkpoint.items()}

    manifest = log_dir.manifest
    if manifest and manifest.fetch:
        manifest = manifest.model_copy(
            update={"fetch": manifest.fetch.redact(names.topic, names.name)}
        )
    return replace(
        log_dir,
        manifest=manifest,
        path=names.path(log_dir.path),
        name=names.path(log_dir.name),
        high_watermarks=redact_offsets(log_dir.high_watermarks),
        log_starts=redact_offsets(log_dir.log_starts),
        cleaner_offsets=redact_offsets(log_dir.cleaner_offsets),
        recovery_points=redact_offsets(log_dir.recovery_points),
        visit=redact_visit(log_dir.visit, names) if log_dir.visit else None,
    )


def redact_visit(visit: Visit, names: Pseudonyms) -> Visit:
    """Replaces the names in a visit.

    The doubts about followers are written anew. Other doubts can name topics and hosts, so only their error codes stay.
    """

    def redact_doubt(text: str) -> str:
        code = _ERROR_CODE.search(text)
        return "the cluster did not answer a request completely " + (
            code[0] if code else "(the cause is redacted)"
        )

    def redact_transaction(txn: OpenTransaction) -> OpenTransaction:
        if owner := txn.owner:
            owner = replace(owner, transactional_id=names.transactional_id(owner.transactional_id))
        doubt = txn.doubt and redact_doubt(txn.doubt)
        return replace(txn, topic=names.topic(txn.topic), owner=owner, doubt=doubt)

    on_followers = tuple(
        replace(
            txn,
            topic=names.topic(txn.topic),
            transactional_id=txn.transactional_id and names.transactional_id(txn.transactional_id),
        )
        for txn in visit.follower_transactions
    )
    others = dict.fromkeys(
        VisitDoubt(redact_doubt(doubt.message))
        for doubt in visit.list_doubts()
        if not doubt.is_about_followers
    )
    return replace(
        visit.with_doubts([*describe_follower_transactions(on_followers), *others]),
        examined={names.topic(topic): ends for topic, ends in visit.examined.items()},
        open_transactions=tuple(map(redact_transaction, visit.open_transactions)),
        follower_transactions=on_followers,
        unstable_offsets=tuple(
            replace(offset, group_id=names.name(offset.group_id), topic=names.topic(offset.topic))
            for offset in visit.unstable_offsets
        ),
    )


def redact_batches(
    batches: Iterator[pa.RecordBatch], names: Pseudonyms | None
) -> Iterator[pa.RecordBatch]:
    """Yields the batches, with pseudonyms if the run is redacted.

    Raises:
        AuditError: Reading failed. The original message could hold names, so only its type is shown.
    """
    if names is None:
        yield from batches
        return
    try:
        for batch in batches:
            yield redact_batch(batch, names)
    except Exception as error:
        raise AuditError(
            f"the error {type(error).__name__} occurred while a file was read. Its message is hidden, because "
            "the run is redacted"
        ) from None


def redact_batch(batch: pa.RecordBatch, names: Pseudonyms) -> pa.RecordBatch:
    """Replaces the names in a batch of `bronze.ENTRY` with pseudonyms."""
    changed: dict[str, Callable[[str], str]] = {
        "transactional_id": names.transactional_id,
        "group_id": names.name,
        "topic": names.topic,
        "partitions": names.partitions,
        "detail": lambda text: _redact_detail(text, names),
    }
    columns = [
        _map_column(column, changed[name]) if name in changed else column
        for name, column in zip(batch.schema.names, batch.columns, strict=True)
    ]
    return pa.RecordBatch.from_arrays(columns, schema=batch.schema)


def _map_column(column: pa.Array, name: Callable[[str], str]) -> pa.Array:
    if column.null_count == len(column):
        return column
    coded = pc.dictionary_encode(column)
    values = [None if text is None else name(text) for text in coded.dictionary.to_pylist()]
    return pa.array(values, column.type).take(coded.indices)


def _redact_detail(text: str, names: Pseudonyms) -> str:
    if not _NAME_FIELD.search(text):
        return text  # Most rows are entries of sidecar files, and parsing them is slow.
    return json.dumps(_redact_value(json.loads(text), "", names))


def _redact_value(value: Any, field: str, names: Pseudonyms) -> Any:
    """Replaces the names in the value of a field of `detail`, at every depth."""
    if isinstance(value, dict):
        return {name: _redact_value(inner, name, names) for name, inner in value.items()}
    if isinstance(value, list):
        return [_redact_value(inner, field, names) for inner in value]
    if not isinstance(value, str):
        return value
    if field in _DETAIL_NAMES or (field == "subtopology_id" and not value.isdecimal()):
        return names.name(value)
    if field in _DETAIL_TOPICS:
        return names.topic(value)
    return names.process_id(value) if field == "process_id" else value
