"""Outputs that are audited once for all modules and all processes of a test run. Copy one before you change it."""

import os
import shutil

from filelock import FileLock


def build_once(tmp_path_factory, name, build):
    """Returns a folder that `build(folder)` has filled, here or in another worker of pytest-xdist."""
    base = tmp_path_factory.getbasetemp()
    folder = (base.parent if "PYTEST_XDIST_WORKER" in os.environ else base) / f"shared-{name}"
    with FileLock(folder.with_suffix(".lock")):
        if not folder.with_suffix(".done").exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            build(folder)
            folder.with_suffix(".done").touch()
    return folder
