"""A real PostgreSQL server on loopback, with the user and the password of the manual's examples."""

import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from tests.lab.broker import HOST, find_free_port
from tests.storage.programs import install_from_conda

USER, PASSWORD = "shop", "YOUR_PASSWORD"
CONDA_PACKAGE = "postgresql=18"


class Postgres(NamedTuple):
    programs: Path
    port: int

    def execute(self, sql: str, database: str = "postgres") -> str:
        """Runs the statements in one transaction, and returns the result of the last."""
        command = [*self._make_command(database), "--command", sql]
        done = subprocess.run(command, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    @contextmanager
    def keep_open(self, sql: str, database: str) -> Iterator[None]:
        """Runs statements without a result before the block, and commits them after it."""
        command = [*self._make_command(database), "--quiet", "--set=ON_ERROR_STOP=1"]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as client:
            assert client.stdout
            print(f"BEGIN; {sql}; SELECT 'open';", file=client.stdin, flush=True)
            assert client.stdout.readline() == "open\n"
            yield
            client.communicate("COMMIT;")
        assert client.returncode == 0

    def _make_command(self, database: str) -> list[str]:
        address = f"postgresql://{USER}:{PASSWORD}@{HOST}:{self.port}/{database}"
        options = ("--no-psqlrc", "--no-align", "--tuples-only", "--dbname", address)
        return [str(self.programs / "psql"), *options]

    def read_rows(self, table: str, database: str = "postgres") -> list[dict[str, Any]]:
        lines = self.execute(f"SELECT to_json(t) FROM {table} AS t", database).splitlines()
        return [json.loads(line) for line in lines]


@contextmanager
def run_postgres() -> Iterator[Postgres]:
    """Runs the machine's PostgreSQL, or else that of conda-forge."""
    user = None if os.getuid() else "nobody"  # PostgreSQL does not run as root.
    with tempfile.TemporaryDirectory() as folder:
        if user:
            shutil.chown(folder, user)
        programs = _find_installed_programs()
        if programs is None:
            # That user may be unable to read the tests' cache.
            install_from_conda(CONDA_PACKAGE, Path(folder, "conda"))
            programs = Path(folder, "conda/bin")
        server = Postgres(programs, find_free_port())

        def run(program: str, *arguments: str) -> None:
            command = [str(server.programs / program), "-D", "data", *arguments]
            subprocess.run(command, cwd=folder, user=user, check=True)

        Path(folder, "password").write_text(PASSWORD)
        login = (f"--username={USER}", "--pwfile=password", "--auth=scram-sha-256")
        run("initdb", *login, "--encoding=UTF8", "--no-locale", "--no-sync")
        options = f"-h {HOST} -p {server.port} -k {folder} -c wal_level=logical -c fsync=off"
        run("pg_ctl", "start", "-l", "log", "-o", options)
        try:
            yield server
        finally:
            run("pg_ctl", "stop", "--mode=immediate")


def _find_installed_programs() -> Path | None:
    of_debian = Path("/usr/lib/postgresql").glob("*/bin/postgres")
    server = shutil.which("postgres") or max(of_debian, default=None)
    return Path(server).resolve().parent if server else None
