"""Upgrades 1.4.0 to the last commit from a Git URL, with the extra `notebooks`, and opens a notebook in JupyterLab."""

import secrets
import shutil
import subprocess
import sys
import sysconfig
import venv

import pytest
import requests
from jupyter_client import BlockingKernelClient
from requests.adapters import HTTPAdapter, Retry

from pipeline.model.installation import ROOT
from tests.e2e.processes import build_environment, run_command
from tests.lab.broker import find_free_port

pytestmark = [pytest.mark.full, pytest.mark.slow]

PATIENCE_S = 120
RELEASE_1_4_0 = "659fb2358f87ca4bc0acdb1a8b38a70d74f21b2d"


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    """The `bin` of a new environment. pip adds only the dependencies that the tests' environment lacks."""
    if not (ROOT / ".git").exists():
        pytest.skip("this is no Git clone")
    folder = tmp_path_factory.mktemp("environment")
    venv.create(folder, symlinks=True)
    packages = next(folder.glob("lib/*/site-packages"))
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib"))
    pip = (sys.executable, "-m", "pip", "--python", folder / "bin" / "python")
    url = ROOT.as_uri().replace("://", "://localhost")  # Older pips need a host.
    released = f"git+{url}@{RELEASE_1_4_0}"
    done = run_command(*pip, "install", "--no-compile", "--no-deps", released, cwd=folder)
    assert done.returncode == 0, done.stderr
    shutil.copy(packages / "jobs/main.py", folder / "released_main.py")
    # pip knows neither optimised bytecode nor that of pytest, and leaves their folders behind.
    compiling = (sys.executable, "-OO", "-m", "compileall", "jobs", "pipeline/model", "schemas")
    run_command(*compiling, cwd=packages).check_returncode()
    requirement = f"kafka-transaction-audit[notebooks] @ git+{url}"
    done = run_command(*pip, "install", "--no-compile", "--upgrade", requirement, cwd=folder)
    assert done.returncode == 0, done.stderr
    return folder / "bin"


def test_released_names_work_after_the_upgrade(programs, wheel, tmp_path):
    assert list(programs.parent.glob("lib/*/site-packages/pipeline/**/*.py")) == []
    python, program = programs / "python", programs.parent / "released_main.py"
    done = run_command(python, "-c", "from pipeline import catalog; print(catalog)", cwd=tmp_path)
    assert "kafka_transaction_audit.pipeline.catalog" in done.stdout, done.stderr
    for words, py_files in ((["-m", "jobs"], ""), ([program], ""), ([program], str(wheel))):
        done = run_command(python, *words, "sql", cwd=tmp_path, PYTHONPATH=py_files)
        assert "What did the run find?" in done.stdout, done.stderr


def test_the_linked_files_are_installed(programs, tmp_path):
    """The collector and the questions are symbolic links in the repository."""
    command = programs / "kafka-transaction-audit"
    assert "--only-coordinators" in run_command(command, "collect", "--help", cwd=tmp_path).stdout
    assert "What did the run find?" in run_command(command, "sql", cwd=tmp_path).stdout


def test_jupyterlab_gives_a_notebook_a_kernel_with_the_audit(programs, tmp_path):
    """It makes the requests of a browser. `test_wheel.py` runs the cells of the notebooks."""
    copying = (programs / "kafka-transaction-audit", "notebooks", "investigations")
    run_command(*copying, cwd=tmp_path).check_returncode()
    port, token = find_free_port(), secrets.token_hex()
    command = (
        programs / "jupyter-lab", "investigations", "--no-browser", "--allow-root", "--ip=127.0.0.1",
        f"--port={port}", "--port-retries=0", "--LabApp.extension_manager=readonly",
    )  # fmt: skip
    environment = build_environment(HOME=str(tmp_path), JUPYTER_TOKEN=token)
    address, web, kernel = f"http://127.0.0.1:{port}", requests.Session(), BlockingKernelClient()
    web.trust_env, web.params = False, {"token": token}
    with web, subprocess.Popen(command, cwd=tmp_path, env=environment) as server:
        try:
            web.mount(
                address, HTTPAdapter(max_retries=Retry(PATIENCE_S, backoff_factor=1, backoff_max=1))
            )
            assert "JupyterLab" in web.get(f"{address}/lab").text
            notebook = web.get(f"{address}/api/contents/hanging_transaction.ipynb").json()
            name = notebook["content"]["metadata"]["kernelspec"]["name"]
            web.post(f"{address}/api/kernels", json={"name": name}).raise_for_status()
            kernel.load_connection_file(str(next(tmp_path.rglob("kernel-*.json"))))
            kernel.start_channels(hb=False)
            code = "import kafka_transaction_audit as kta; "
            code += f"assert kta.SAMPLES['shop'].is_relative_to({str(programs.parent)!r})"
            reply = kernel.execute(code, reply=True, timeout=PATIENCE_S)["content"]
            assert reply["status"] == "ok", reply
        finally:
            kernel.stop_channels()
            server.terminate()
