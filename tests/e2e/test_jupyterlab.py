"""Upgrades 1.4.0 to the last commit from a Git URL, with the extra `notebooks`, and opens a notebook in JupyterLab."""

import secrets
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest
import requests
from requests.adapters import HTTPAdapter, Retry
from selenium.webdriver.common.by import By
from selenium.webdriver.support.wait import WebDriverWait

from pipeline.model.installation import ROOT
from tests.e2e.processes import build_environment, run_command
from tests.lab.broker import find_free_port
from tests.support.browser import open_browser

pytestmark = [pytest.mark.full, pytest.mark.slow]

PATIENCE_S = 120
IS_KERNEL_IDLE = "return window.jupyterapp?.shell.currentWidget?.sessionContext?.session?.kernel?.status === 'idle'"
LABELS = ".js-plotly-plot .annotation-text"
ERRORS = '[data-mime-type="application/vnd.jupyter.stderr"]'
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
    requirement = f"kafka-transaction-audit[notebooks] @ git+{url}"
    done = run_command(*pip, "install", "--no-compile", "--upgrade", requirement, cwd=folder)
    assert done.returncode == 0, done.stderr
    return folder / "bin"


def test_the_upgrade_step_works_and_no_old_module_stays(programs, tmp_path):
    assert list(programs.parent.glob("lib/*/site-packages/pipeline/**/*.py")) == []
    program = "from kafka_transaction_audit.pipeline import catalog; print(catalog.__file__)"
    done = run_command(programs / "python", "-c", program, cwd=tmp_path)
    assert done.stdout.startswith(str(programs.parent)), done.stderr


def test_the_linked_files_are_installed(programs, tmp_path):
    """The collector and the questions are symbolic links in the repository."""
    command = programs / "kafka-transaction-audit"
    assert "--only-coordinators" in run_command(command, "collect", "--help", cwd=tmp_path).stdout
    assert "What did the run find?" in run_command(command, "sql", cwd=tmp_path).stdout


def test_jupyterlab_draws_the_most_urgent_problem_without_a_network(programs, tmp_path):
    """`test_wheel.py` runs the cells of all notebooks."""
    copying = (programs / "kafka-transaction-audit", "notebooks", "investigations")
    run_command(*copying, cwd=tmp_path).check_returncode()
    port, token = find_free_port(), secrets.token_hex()
    command = (
        programs / "jupyter-lab", "investigations", "--no-browser", "--allow-root", "--ip=127.0.0.1",
        f"--port={port}", "--port-retries=0", "--LabApp.extension_manager=readonly", "--expose-app-in-browser",
        "--LabApp.news_url=None", "--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate",
    )  # fmt: skip
    # Plotly may come from the tests' environment, and so may its extension for JupyterLab.
    extensions = str(Path(sys.prefix, "share", "jupyter"))
    environment = build_environment(
        HOME=str(tmp_path), JUPYTER_TOKEN=token, JUPYTER_PATH=extensions
    )
    address, web = f"http://127.0.0.1:{port}", requests.Session()
    web.trust_env = False
    retry = Retry(PATIENCE_S, backoff_factor=1, backoff_max=1)
    web.mount(address, HTTPAdapter(max_retries=retry))
    with (
        web,
        open_browser() as browser,
        subprocess.Popen(command, cwd=tmp_path, env=environment) as server,
    ):
        try:
            web.get(f"{address}/api").raise_for_status()
            browser.set_window_size(1400, 3000)  # JupyterLab draws only the cells in view.
            browser.get(f"{address}/lab/tree/start_here.ipynb?token={token}")
            wait = WebDriverWait(browser, 3 * PATIENCE_S, poll_frequency=2)
            wait.until(lambda _: browser.execute_script(IS_KERNEL_IDLE))
            browser.execute_script("jupyterapp.commands.execute('notebook:run-all-cells')")
            wait.until(lambda _: browser.find_elements(By.CSS_SELECTOR, f"{LABELS}, {ERRORS}"))
            assert [error.text for error in browser.find_elements(By.CSS_SELECTOR, ERRORS)] == []
            labels = browser.find_elements(By.CSS_SELECTOR, LABELS)
            assert any("hanging transaction" in label.text for label in labels)
            assert browser.find_elements(By.CSS_SELECTOR, ".js-plotly-plot path.point")
        finally:
            browser.save_screenshot(str(tmp_path / "jupyterlab.png"))
            server.terminate()
