"""Keeps the log of a command, and turns an unforeseen error into one line for the terminal."""

import os
import re
import shutil
import tempfile
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import chain, count
from pathlib import Path

from jobs.messages import print_message
from pipeline.model.credentials import redact_message
from pipeline.model.errors import AuditError, SparkNotStarted
from pipeline.model.text import sanitise
from pipeline.storage import store
from pipeline.storage.tables.cluster_failures import find_failed_host

LOG = "spark.log"
FIRST_LINE = b"This is a log of the Kafka transaction audit.\n"
"""Only a log that begins with this line is continued or removed."""
_CAUSE = re.compile(
    r"(?:Caused by: |: )?(?:[\w$]+\.)*([\w$]*(?:Error|Exception|Invalid)): (?!Traceback)(.+)"
)
"""Matches the line of a Java or Python trace that names an exception. Py4J puts a colon before the first."""
_FULL_IN_JVM = "IOException: No space left on device"
"""Java does not say which file it was writing."""


class CommandLog:
    """What Spark prints during a command, and the trace of an unforeseen error. After a failure, it is in the output.

    Attributes:
        path: The local file that grows. It is a temporary one if the output is in an object store.
    """

    def __init__(self, output: str, *, is_temporary: bool = False) -> None:
        """With `is_temporary`, a local output also gets the log only after a failure."""
        self._address = _choose_address(output)
        self._is_temporary = is_temporary or store.is_remote(output)
        self._saved_bytes = 0
        self._can_save = True
        if self._is_temporary:
            self.path = Path(tempfile.mkdtemp(prefix="audit-log-"), LOG)
        else:
            self.path = Path(self._address)

    def __enter__(self) -> CommandLog:
        self._begin()
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if error is not None:
            place = self._save()
            if isinstance(error, SparkNotStarted):
                error.log = place
        if self._is_temporary and self._can_save:
            shutil.rmtree(self.path.parent, ignore_errors=True)
        elif not self._has_entries():
            self.path.unlink(missing_ok=True)

    def _begin(self) -> None:
        if not self.path.exists():
            with suppress(OSError):  # If a failure has to be logged, `describe` reports the cause.
                self.path.write_bytes(FIRST_LINE)

    def _has_entries(self) -> bool:
        return self.path.exists() and self.path.stat().st_size not in (0, len(FIRST_LINE))

    def remove_earlier(self) -> None:
        """Removes the log that an earlier failure has left in the output."""
        store.remove(self._address)
        self._begin()

    def move_to(self, folder: str) -> None:
        """Puts the log into the folder of a finished run. If the publishing fails, that is added there."""
        self._address = store.join(folder, LOG)
        has_log = self._has_entries()  # A Spark that ran already keeps its own log.
        if not self._is_temporary:
            if has_log:
                shutil.move(self.path, self._address)
            self.path.unlink(missing_ok=True)
            self.path = Path(self._address)
        elif has_log:
            content = self.path.read_bytes()
            store.write_bytes(self._address, content)
            self._saved_bytes = len(content)

    @contextmanager
    def explain_failure(self) -> Iterator[threading.Event]:
        """Makes an `AuditError` of an unforeseen error. Once the yielded event is set, it counts as Ctrl-C instead."""
        interrupted = threading.Event()
        try:
            yield interrupted
        except AuditError:
            raise
        except Exception as error:
            if interrupted.is_set():
                raise KeyboardInterrupt from error
            raise AuditError(f"the command could not finish: {self.describe(error)}") from error

    def describe(self, error: Exception) -> str:
        """Appends the trace to the log if possible, and returns one line for the terminal."""
        try:
            with self.path.open("a", encoding="utf-8", errors="backslashreplace") as sink:
                sink.write(redact_message("".join(traceback.format_exception(error))))
        except OSError as log_error:
            reason = log_error.strerror or log_error
            where = f"The details could not be written to {sanitise(str(self.path))}: {reason}"
        else:
            where = f"The details are in {self._save()}"
        return f"{find_root_cause(error).rstrip('.: ')}. {where}"

    def _save(self) -> str:
        """Adds what is new to the log in the output. Returns where the reader finds it."""
        if self._is_temporary and self._can_save and self._has_entries():
            try:
                self._append_to_output()
            except (AuditError, OSError) as error:
                self._can_save = False
                text = f"the log stays in {self.path}, because the output cannot take it: {error}"
                print_message("warning", text)
        return sanitise(self._address if self._can_save else str(self.path))

    def _append_to_output(self) -> None:
        if new := self.path.read_bytes()[self._saved_bytes :]:
            earlier = store.read_bytes(self._address) if store.exists(self._address) else b""
            store.write_bytes(self._address, earlier + new)
            self._saved_bytes += len(new)


def _choose_address(output: str) -> str:
    """If the user has a `spark.log` in the output, the log is `spark-2.log`, and so on."""
    names = chain([LOG], (f"spark-{number}.log" for number in count(2)))
    return next(filter(_is_free_or_own, (store.join(output, name) for name in names)))


def _is_free_or_own(address: str) -> bool:
    if store.is_link(address):
        return False
    if not store.exists(address):
        return True
    try:
        with store.reach(address) as (system, path), system.open_input_stream(path) as file:
            return bool(file.read(len(FIRST_LINE)) == FIRST_LINE)
    except OSError:
        return False  # It is a folder, or belongs to another user.


def _has_lost_jvm(error: Exception) -> bool:
    """Whether Py4J could not reach the driver's JVM. That error looks like one of a broker or a store."""
    packages = (
        frame.f_globals.get("__package__") for frame, _ in traceback.walk_tb(error.__traceback__)
    )
    return isinstance(error, ConnectionError) and "py4j" in packages


def find_root_cause(error: Exception) -> str:
    """Returns the innermost cause. Spark's errors carry the traces of its JVM and workers in their text."""
    if _has_lost_jvm(error):
        return "the JVM of Spark's driver no longer answers. It may have been killed for lack of memory"
    lines = redact_message(str(error)).strip().splitlines() or [""]
    causes = [match for line in lines[1:] if (match := _CAUSE.match(line))]
    if not causes:
        return _shorten(f"{type(error).__name__}: {lines[0]}")
    cause = _shorten(f"{causes[-1][1]}: {causes[-1][2]}")
    return f"{cause}. {_locate_full_disk(error)}" if cause == _FULL_IN_JVM else cause


def _locate_full_disk(error: Exception) -> str:
    if host := find_failed_host(error):
        return f"A disk of {sanitise(host)} is full. Check Spark's local folders there (SPARK_LOCAL_DIRS)"
    folders = os.environ.get("SPARK_LOCAL_DIRS") or tempfile.gettempdir()
    return f"Spark keeps its temporary files in {sanitise(folders)}, unless you set spark.local.dir"


def _shorten(text: str) -> str:
    """Keeps the end too, because the cause often follows a long path."""
    return sanitise(f"{text[:200]}...{text[-97:]}" if len(text) > 300 else text)
