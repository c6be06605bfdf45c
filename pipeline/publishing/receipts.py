"""Remembers where a run was published, so that `gate` and `accept` can say which targets they have made out of date."""

import hashlib
import json

from pipeline.model.credentials import has_credentials
from pipeline.run.verdict.main_judgement import read_main_findings, restore_summary
from pipeline.run.verdict.rejudge import CompletedRun, load
from pipeline.storage import commits, store

HIDDEN_TARGET = "TARGET"
"""Stands for a target with credentials, and for any target of a redacted run."""
_FILE = "published.json"


@commits.remember_listings()
def write_receipt(output: str, run_id: str, target: str) -> None:
    """Notes in the folder of the run what a target has received. The caller holds the lock."""
    run = load(output, run_id)
    is_hidden = has_credentials(target) or "redaction" in run.summary
    digests = _read_digests(output, run_id)
    digests[HIDDEN_TARGET if is_hidden else target] = _digest_judgement(run)
    store.write_files(store.join(output, "runs", run_id), {_FILE: [json.dumps(digests), "\n"]})


def list_outdated_targets(output: str, run_id: str) -> list[str]:
    """Returns the targets that have received another verdict or other statuses than the run has now."""
    digests = _read_digests(output, run_id)
    if not digests:
        return []
    current = _digest_judgement(load(output, run_id))
    return [target for target, digest in digests.items() if digest != current]


def _read_digests(output: str, run_id: str) -> dict[str, str]:
    """A damaged file cannot say where the run was published, but it still shows that it was."""
    try:
        return dict(json.loads(store.read_bytes(store.join(output, "runs", run_id, _FILE))))
    except FileNotFoundError:
        return {}
    except ValueError, TypeError:
        return {HIDDEN_TARGET: ""}


def _digest_judgement(run: CompletedRun) -> str:
    """A team's own `gate` changes neither what is published, nor this."""
    findings = read_main_findings(run.tables, run.summary)
    statuses = sorted((finding.finding_id, finding.status) for finding in findings)
    verdict = restore_summary(run.summary)["verdict"]
    return hashlib.sha256(json.dumps([verdict, statuses]).encode()).hexdigest()
