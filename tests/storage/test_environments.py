"""Outputs among unrelated variables, behind a private certificate, and on a file system without hard links."""

import os
import re
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from jobs import lock
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.errors import AuditError
from pipeline.model.installation import ROOT
from pipeline.storage import clients, commits, trial
from pipeline.storage.failures import FailureCause
from pipeline.storage.tables import stored
from schemas import cluster
from tests.lab.secured import write_stores
from tests.storage.servers import HOST, make_bucket, start_proxy, use_server
from tests.support import s3_server
from tests.support.downloads import find_program

pytestmark = pytest.mark.slow
ROW = (0, 1, 2, False, 1, 0, 999)
TABLE = cluster.PRODUCER_ID_BLOCK


def test_unrelated_variables_do_not_reach_the_store(monkeypatch):
    sent = []
    with s3_server.start_moto() as endpoint, start_proxy(endpoint, sent.append) as url:
        use_server(url.removeprefix("http://"), monkeypatch)
        make_bucket(endpoint)
        for name in ("TOKEN", "session_token", "TIMEOUT", "USER_AGENT", "BUCKET", "REGION"):
            monkeypatch.setenv(name, "unrelated")
        with lock.hold("s3://audits/out"):
            for run_id in ("first", "second"):
                stored.replace_rows([ROW], TABLE, "s3://audits/out", run_id)
            commits.vacuum(stored.locate(TABLE, "s3://audits/out"))
    assert b"_delta_log" in b"".join(sent)
    assert b"unrelated" not in b"".join(sent)
    assert subprocess.check_output(["printenv", "TOKEN"]) == b"unrelated\n"


def test_a_refused_certificate_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(clients, "ATTEMPTS", 1)
    write_stores(tmp_path, "store")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "store-trust.pem", tmp_path / "store.key")
    with HTTPServer((HOST, 0), BaseHTTPRequestHandler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        endpoint = f"{HOST}:{server.server_port}"
        use_server(endpoint, monkeypatch)
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"https://{endpoint}")
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        untrusted = re.escape(FailureCause.UNTRUSTED.value)
        try:
            with pytest.raises(AuditError, match=untrusted):
                trial.try_files("s3://audits/out")
            with pytest.raises(AuditError, match=untrusted):
                build_plan([f"s3://copies/night?endpoint_override={endpoint}&region=us-east-1"])
        finally:
            server.shutdown()


def test_tables_are_written_without_hard_links(tmp_path):
    if sys.platform != "linux":
        pytest.skip("Linux is needed to take hard links away")
    refusals = (f"int {name}(void) {{ errno = EPERM; return -1; }}" for name in ("link", "linkat"))
    source, library = "\n".join(["#include <errno.h>", *refusals]), str(tmp_path / "no_links.so")
    subprocess.run(
        [find_program("cc"), "-shared", "-fPIC", "-o", library, "-xc", "-"],
        input=source,
        text=True,
        check=True,
    )
    output = str(tmp_path / "out")
    program = f"""
from pipeline.storage import commits
from pipeline.storage.tables import stored
from schemas.cluster import PRODUCER_ID_BLOCK as table
for run_id in "ab" * 6:
    stored.replace_rows([{ROW}], table, {output!r}, run_id)
commits.remove_runs(stored.locate(table, {output!r}), ["a"])
commits.vacuum(stored.locate(table, {output!r}))
"""
    environment = os.environ | {"LD_PRELOAD": library}
    assert subprocess.run(["ln", library, f"{library}.2"], env=environment).returncode
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, env=environment, check=True)
    assert stored.list_runs(TABLE, output) == {"b"}
