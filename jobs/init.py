"""`init`: prints a draft of the setting `applications`.

It audits the logs into a temporary folder, without any declaration. That shows the inputs, the outputs and the
suspected faults of each group. The ids come from a sample of the records.
"""

import tempfile
from collections.abc import Mapping, Sequence

from jobs import run as job
from jobs import show
from jobs.messages import print_message
from jobs.progress import show_progress
from pipeline.answers.copy_tables import open_copies
from pipeline.applications.by_id.read.payloads.formats import load_decoder
from pipeline.bronze.cluster.fetch.audit_input import FOLDER
from pipeline.bronze.coverage.fetches.topic_scope import find_positions
from pipeline.bronze.inputs.group_positions import GroupPosition
from pipeline.bronze.inputs.plan import build_plan
from pipeline.declaring.draft import SettingsDraft, draft_entries, format_draft
from pipeline.declaring.groups import list_groups
from pipeline.declaring.outputs import OutputFinder
from pipeline.declaring.records import TopicReader
from pipeline.gold.affected_ranges import load_ranges
from pipeline.model.errors import UsageError
from pipeline.model.summary import get_scope
from pipeline.model.text import format_count, plural
from pipeline.repair.sources import AuditedLog
from pipeline.settings.config import Config
from pipeline.settings.sections import Gate, Selection
from pipeline.storage import store


def run(config: Config, spark: Sequence[str]) -> int:
    """Prints the draft on standard output, and all else on standard error."""
    for settings in config.gate.records.formats:
        load_decoder(settings)  # A wrong schema shows before the audit.
    with tempfile.TemporaryDirectory(prefix="audit-init-") as folder:
        result = job.execute(_leave_out_declarations(config, folder), spark=spark)
        with show_progress() as begin_stage:
            begin_stage("comparing samples of the records")
            draft = draft_from_run(show.StoredRun(folder, result.run_id), config)
    with job.allow_closed_pipe():
        print("\n".join(format_draft(draft, has_databases=bool(config.databases))).rstrip())
    ready_count = sum(entry.is_ready for entry in draft.entries)
    text = f"the draft has {format_count(ready_count, 'declaration')}."
    if open_count := sum(entry.has_question for entry in draft.entries):
        entries = format_count(open_count, "entry", "entries")
        text += f" {entries} {plural(open_count, 'has', 'have')} a question for you."
    if draft.gap:
        print_message("warning", f"the draft may lack entries, or be wrong, because {draft.gap}.")
    print_message("note", f"{text} Nothing was checked yet.")
    return 0


def _leave_out_declarations(config: Config, output: str) -> Config:
    """Keeps the settings that say how to read the logs. The copy of a cluster gets no payloads."""
    cluster = config.cluster.model_copy(
        update={"payloads": False, "copy_folder": None, "all_replicas": False}
    )
    topics = config.selection.topics or ("*" if config.is_topic_scope else None)
    kept = Config.model_fields.keys() - {
        *("applications", "databases", "suppressions", "publish", "run_id", "stage"),
        *("incremental", "deep", "state_dirs", "redact"),
    }
    changes = {
        "output": output,
        "cluster": cluster,
        "audit_scope": None if config.inputs else config.audit_scope,  # A copy has its own.
        "gate": Gate(),
        "selection": Selection(topics=topics),
    }
    return Config().model_copy(update={name: getattr(config, name) for name in kept} | changes)


def draft_from_run(stored: show.StoredRun, config: Config) -> SettingsDraft:
    """Takes an audit of the logs that `config` names."""
    summary, findings = stored.read_results()
    copies = open_copies(stored.tables, summary, findings) if summary else []
    if summary is None or not copies:
        raise UsageError("the input has no log, so there is nothing to draft.")
    copy = copies[0]
    asked: Mapping[str, Sequence[GroupPosition]] = {}
    if get_scope(summary) == "topics":
        asked = find_positions(build_plan(config.inputs or [store.join(stored.root, FOLDER)]))
    of_groups = [finding for finding in copy.findings if finding.group_id is not None]
    suspicions = load_ranges(stored.tables, of_groups) if of_groups else []
    groups = list(list_groups(copy, suspicions, asked))
    logs = [
        AuditedLog._make(map(row.get, AuditedLog._fields))
        for (topic, _), row in copy.partitions.items()
        if not topic.startswith("__")
    ]
    reader = TopicReader(config, summary["cluster_id"], logs)
    finder = OutputFinder(reader, groups, {log.topic for log in logs})
    gap = next((doubt.message for doubt in copy.doubts), None)
    return draft_entries(finder, groups, config, copy.end_ms)._replace(gap=gap)
