"""Audits Kafka's transactions from Python.

import kafka_transaction_audit as kta
run = kta.audit("/copies/tonight")
run.findings
"""

from kafka_transaction_audit.mirrors import MirrorRun, mirror
from kafka_transaction_audit.results import Answer, Application, Plot, Rows, display, plot
from kafka_transaction_audit.runs import Run, audit, list_runs, open_run
from pipeline.model.errors import AuditError, UsageError
from pipeline.model.installation import SAMPLES
from pipeline.model.verdict import Verdict
from pipeline.model.version import VERSION
from schemas.codes import STATE_NAMES

__version__ = VERSION
__all__ = [
    "SAMPLES",
    "STATE_NAMES",
    "Answer",
    "Application",
    "AuditError",
    "MirrorRun",
    "Plot",
    "Rows",
    "Run",
    "UsageError",
    "Verdict",
    "audit",
    "display",
    "list_runs",
    "mirror",
    "open_run",
    "plot",
]
