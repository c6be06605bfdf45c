"""What differs between a clone and a wheel: the names of the command and the modules, and the bundled files."""

import os
import shlex
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
"""The folder that holds the packages `pipeline`, `jobs` and `schemas`. In a wheel, it is `kafka_transaction_audit`."""

_BUNDLED = ROOT / "pipeline" / "bundled"
"""Exists only in a wheel: `package_dir` of `setup.cfg` copies settings, samples, notebooks and the manual there."""

IS_WHEEL = __name__.startswith("kafka_transaction_audit.")
_IS_EDITABLE = Path(__file__).parents[2].name == ".editable"
"""After `pip install -e`, Python reaches a clone through the links that `setup.py` has put into that folder."""
HAS_COMMAND = IS_WHEEL or _IS_EDITABLE

CONF = _BUNDLED / "conf" if IS_WHEEL else ROOT / "conf"
DOCS = (_BUNDLED if IS_WHEEL else ROOT) / "docs"
NOTEBOOKS = (_BUNDLED if IS_WHEEL else ROOT) / "notebooks"
IMPORT_ROOT = ROOT.parent if IS_WHEEL else ROOT
"""The folder that another process needs on its module path."""
CODE_FOLDERS = [ROOT] if IS_WHEEL else [ROOT / "jobs", ROOT / "pipeline", ROOT / "schemas"]


def qualify_module(name: str) -> str:
    """Returns the name that a module of the repository has here. `setup.py` rewrites imports, but no strings."""
    return __name__.removesuffix("pipeline.model.installation") + name


def _locate_sample(name: str) -> Path:
    return _BUNDLED / name.replace("-", "_") if IS_WHEEL else ROOT / "samples" / name


DEFAULT_SAMPLE = _locate_sample("shop")
"""The command audits this recording if it gets no input. The folder holds `logs` and `expect.json`."""

SAMPLE = _locate_sample("hanging")
SAMPLES = {
    "shop": DEFAULT_SAMPLE / "logs",
    "shop-after-abort": _locate_sample("shop-after-abort") / "logs",
    "offset-race": _locate_sample("offset-race") / "logs",
    "hanging": SAMPLE / "logs",
    "aborted": _locate_sample("aborted") / "logs",
    "groups": _locate_sample("groups") / "logs",
    "services": _locate_sample("services") / "logs.tar.gz",
}
"""Copies of real brokers. `shop` has one fault of each common kind, and `shop-after-abort` is a later copy of it.
The others have KAFKA-17507, hanging transactions, the same after an abort, consumer groups, and services that duplicate
or lose records."""

DISTRIBUTION = "kafka-transaction-audit"
PROGRAM = DISTRIBUTION if HAS_COMMAND else "spark-submit.sh"
LAUNCHER = PROGRAM if HAS_COMMAND else f"./{PROGRAM}"
"""The command for pages and files, which may be read on another machine."""

LAUNCHER_VARIABLE = "AUDIT_LAUNCHER"


def get_launcher() -> str:
    """The command as the user typed it, quoted for a shell in the same folder."""
    return shlex.quote(os.environ.get(LAUNCHER_VARIABLE, LAUNCHER))
