"""Audits Kafka's transactions from Python.

import kafka_transaction_audit as kta

run = kta.audit(LOGS)       Audits logs or a dump. kta.SAMPLES has some.
run = kta.open_run(OUTPUT)  Opens a stored audit.
run.verdict, run.problems   The result, with the most urgent problem first.
run.show(finding_id)        What happened, and what to do.
run.draw(finding_id)        Its picture. kta.pictures has more.
run.tables                  What run.table(NAME) and run.sql(QUERY) can read.
kta.read_logs(LOGS)         Spark DataFrames for kta.transforms, without an audit.
kta.mirror(...)             Compares a cluster with its mirror.

The results have the classes Run, MirrorRun, Logs, Answer, Application, Rows,
Plot and Verdict. Errors are an AuditError, and wrong use is a UsageError.
For the details of one name, call for example help(kta.Run).
"""

from importlib import import_module
from typing import TYPE_CHECKING

from kafka_transaction_audit import module_aliases
from pipeline.model.errors import AuditError, UsageError
from pipeline.model.installation import IS_WHEEL, SAMPLES, qualify_module
from pipeline.model.version import VERSION

if not IS_WHEEL:
    module_aliases.add_long_names()

# In a wheel, every command and Python worker imports this package. So large modules wait until they are used.
_LAZY_NAMES = {
    f"{__name__}.logs": ("Logs", "read_logs"),
    f"{__name__}.mirrors": ("MirrorRun", "mirror"),
    f"{__name__}.pictures": (),
    f"{__name__}.results": ("Answer", "Application", "Plot", "Rows", "display", "plot"),
    f"{__name__}.runs": ("Run", "audit", "list_runs", "open_or_audit", "open_run"),
    f"{__name__}.transforms": (),
    qualify_module("pipeline.model.verdict"): ("Verdict",),
    qualify_module("schemas.codes"): ("STATE_NAMES",),
}

if TYPE_CHECKING:
    from kafka_transaction_audit import pictures, transforms
    from kafka_transaction_audit.logs import Logs, read_logs
    from kafka_transaction_audit.mirrors import MirrorRun, mirror
    from kafka_transaction_audit.results import Answer, Application, Plot, Rows, display, plot
    from kafka_transaction_audit.runs import Run, audit, list_runs, open_or_audit, open_run
    from pipeline.model.verdict import Verdict
    from schemas.codes import STATE_NAMES
else:

    def __getattr__(name: str) -> object:
        for module, names in _LAZY_NAMES.items():
            if name in names:
                return getattr(import_module(module), name)
            if module == f"{__name__}.{name}":
                return import_module(module)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        """Leaves out the classes, because `help` would print all their methods, on more than 1,000 lines."""
        names = [name for name in __all__ if name.islower() or name.isupper()]
        return sorted([*names, "__version__"])


__version__ = VERSION
__all__ = [
    "SAMPLES",
    "STATE_NAMES",
    "Answer",
    "Application",
    "AuditError",
    "Logs",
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
    "open_or_audit",
    "open_run",
    "pictures",
    "plot",
    "read_logs",
    "transforms",
]
