"""The program file for a cluster's own `spark-submit`; it takes the arguments of the command line.

    spark-submit --deploy-mode cluster --py-files WHEEL main.py --input ... --output ...

The wheel is either sent with `--py-files` or installed in the driver's Python. This file can be copied anywhere.
"""

from __future__ import annotations

import sys
import tempfile
from importlib.util import find_spec
from zipfile import ZipFile
from zipimport import zipimporter


def main() -> int:
    """Run the command line and return its exit code."""
    if sys.version_info[:2] != (3, 14):  # pip has not checked the Python of a cluster.
        return _refuse(f"Python 3.14 is needed, but {sys.executable} is {sys.version.split()[0]}")
    package = find_spec("kafka_transaction_audit")
    if package is None:
        return _refuse(
            f"kafka-transaction-audit is not installed in {sys.executable}. Send its wheel with --py-files."
        )
    with tempfile.TemporaryDirectory(prefix="audit-wheel-") as folder:
        if isinstance(package.loader, zipimporter):
            # The driver opens settings and templates as files, which it cannot do inside an archive.
            with ZipFile(package.loader.archive) as wheel:
                wheel.extractall(folder)
            sys.path.insert(0, folder)
        # Copies of this file run outside the package, so they need the name that a clone and a wheel share.
        from kafka_transaction_audit.__main__ import main as run_command_line

        return run_command_line()


def _refuse(message: str) -> int:
    print(f"error: {message}", file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main())
