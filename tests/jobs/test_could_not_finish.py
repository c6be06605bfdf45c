"""What a person reads when a run breaks off: one line that names the innermost cause, wherever the trace goes."""

import errno
import os
from pathlib import Path

import pytest

from jobs import cli, failures, run
from pipeline.model.errors import AuditError
from pipeline.settings.config import Config

FULL = "No space left on device"
WORKER = f"""An exception was thrown from the Python worker. Please see the stack trace below.
Traceback (most recent call last):
  File "parquet.py", line 97, in write
OSError: [Errno 28] Error writing bytes to file. Detail: [errno 28] {FULL}

JVM stacktrace:
org.apache.spark.api.python.PythonException: Traceback (most recent call last):
  File "parquet.py", line 97, in write
OSError: [Errno 28] Error writing bytes to file. Detail: [errno 28] {FULL}

\tat org.apache.spark.api.python.BasePythonRunner$ReaderIterator.handlePythonException(PythonRunner.scala:586)
"""
JAVA = f"""An error occurred while calling o61.commit.
: org.apache.spark.SparkException: Job aborted due to stage failure
\tat org.apache.spark.sql.delta.OptimisticTransaction.commit(OptimisticTransaction.scala:1)
Caused by: java.io.IOException: {FULL}
\tat java.base/java.io.FileOutputStream.writeBytes(Native Method)
"""


def fail_audit(error: Exception, output: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """The message of an audit in which an error was raised."""

    def fail(*_: object, **__: object) -> None:
        raise error

    monkeypatch.setattr(run, "_with_spark", fail)
    with pytest.raises(AuditError) as raised:
        run._audit(Config(output=str(output)), ())
    assert raised.value.exit_code == 4
    message = str(raised.value)
    assert "\n" not in message
    return message


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (RuntimeError(WORKER), f"OSError: [Errno 28] Error writing bytes to file. Detail: [errno 28] {FULL}. "),
        (RuntimeError(JAVA), f"IOException: {FULL}. "),
        (OSError(errno.ENOSPC, FULL), f"OSError: [Errno 28] {FULL}. "),
        (RuntimeError("from a worker\npyarrow.lib.ArrowInvalid: bad offsets"), "ArrowInvalid: bad offsets. "),
        (MemoryError(), "MemoryError. "),
        (ValueError("one\x1b[31m\nand more"), "ValueError: one\\x1b[31m. "),
    ],
)  # fmt: skip
def test_the_innermost_cause(
    error: Exception, cause: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    message = fail_audit(error, tmp_path, monkeypatch)
    assert message.partition(": ")[2].startswith(cause), message
    assert message.endswith(str(tmp_path / failures.LOG))
    assert "Traceback" in (tmp_path / failures.LOG).read_text()


@pytest.mark.parametrize(
    ("task", "place"), [("10.0.0.7 executor 2", "10.0.0.7"), ("host executor driver", "/scratch")]
)
def test_a_full_disk_of_spark_is_located(
    task: str, place: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SPARK_LOCAL_DIRS", "/scratch")
    lost = f"stage failure: most recent failure: Lost task 0.3 in stage 3.0 (TID 9) ({task}): "
    error = RuntimeError(JAVA.replace("stage failure", lost))
    assert place in fail_audit(error, tmp_path, monkeypatch)


@pytest.mark.parametrize("command", ["gate", "report", "show"])
@pytest.mark.parametrize(
    ("name", "code", "cause"),
    [
        ("a" * 5000, 4, os.strerror(errno.ENAMETOOLONG)),
        ("not\udcff", 2, "UTF-8"),
        ("link", 2, "UTF-8"),
        ("a\0b", 2, "NUL"),
    ],
    ids=["too long", "not UTF-8", "a link to such a folder", "NUL"],
)
def test_an_output_that_cannot_be_opened(command, name, code, cause, tmp_path, capsys):
    (tmp_path / "link").symlink_to(tmp_path / "not\udcff")
    assert cli.run([command, "--output", str(tmp_path / name)]) == code
    assert cause in capsys.readouterr().err


def test_no_room_for_the_log_either(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    real = Path.open

    def full(path: Path, *arguments: object, **more: object) -> object:
        if path.name == failures.LOG:
            raise OSError(errno.ENOSPC, FULL, str(path))
        return real(path, *arguments, **more)

    monkeypatch.setattr(Path, "open", full)
    message = fail_audit(OSError(errno.ENOSPC, FULL), tmp_path, monkeypatch)
    assert message.endswith(f"{tmp_path / failures.LOG}: {FULL}")


def test_a_file_that_vanishes_while_the_input_is_measured(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "kept").write_bytes(b"123")
    monkeypatch.setattr("os.walk", lambda path: [(path, [], ["vanished", "kept"])])
    assert run._measure_inputs([str(tmp_path)], 100) == 3


def test_a_java_error_without_a_cause(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    error = Exception(f"An error occurred while calling o1.save.\n: java.io.IOException: {FULL}")
    assert f"IOException: {FULL}" in fail_audit(error, tmp_path, monkeypatch)
