"""Runs commands on a small tmpfs in mount and user namespaces of their own, so that the disk can really be full."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import pytest

from pipeline.model.installation import ROOT
from tests.support.texts import has_parts, list_messages

_PROLOGUE = """
set -u; cd /; disk="$1/disk"; result="$1/result"; source="$2"; step=0; mkdir "$disk" "$result"
mount_disk() {
  if ! mountpoint -q "$disk"; then mount -t tmpfs -o size=12m tmpfs "$disk"; cp -r "$source"/. "$disk"; fi
}
fill() { dd if=/dev/zero of="$1/fill" bs=4k 2>/dev/null; truncate -s "-$2" "$1/fill"; }
job() {
  "$PYTHON" -P -m jobs "$@" --output "$disk" >"$result/$step.out" 2>"$result/$step.err"; echo $?
  rm -f "$disk/fill"; cp -r "$disk" "$result/$step"; step=$((step + 1))
}
"""


class Step(NamedTuple):
    """What one `job` of a script left: a copy of its output root, its exit code, and what it printed."""

    output: Path
    exit_code: int
    stdout: str
    stderr: str

    def assert_refused(self, cause: str, *, may_warn: bool = False) -> None:
        """An audit that cannot even note its attempt also warns that `gate` will not know of it."""
        *warnings, error = list_messages(self.stderr)
        assert (self.exit_code, self.stdout) == (4, ""), self
        assert error.startswith("error: "), self
        assert cause in error, self
        assert may_warn or not warnings, self
        assert [has_parts(line, "warning: ... gate") for line in warnings] in ([], [True]), self


def run_script(folder: Path, source: Path, script: str) -> list[Step]:
    """Runs a shell script that can use three functions.

    `mount_disk` puts a copy of the output `source` on `$disk`, once. `fill FOLDER SIZE` leaves only that much room.
    `job ARGUMENTS` runs the command line on `$disk`, and then frees what `fill` took there.
    """
    unshare = ["unshare", "-Urm", "bash", "-c"]
    if not shutil.which("unshare") or subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("no user namespaces here: full and read-only disks were not tried")
    inherited = os.environ.keys() & {"PATH", "JAVA_HOME", "AUDIT_JARS", "HOME"}
    environment = {name: os.environ[name] for name in inherited} | {"TEMP": tempfile.gettempdir()}
    environment |= {"PYTHONPATH": ROOT, "PYTHON": sys.executable, "PYTHONDONTWRITEBYTECODE": "1"}
    command = [*unshare, _PROLOGUE + script, "-", folder, source]
    process = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert process.stderr == ""
    steps = []
    for number, exit_code in enumerate(process.stdout.split()):
        output = folder / "result" / str(number)
        printed = (output.with_suffix(suffix).read_text() for suffix in (".out", ".err"))
        steps.append(Step(output, int(exit_code), *printed))
    return steps
