"""Errors that end a run, each with its exit code.

The exit codes are part of the contract with users: 2 wrong usage or configuration, 4 could not
finish. Findings (1) and "could not tell" (3) are results, not errors.
"""

from pipeline.model.escaping import sanitise


class AuditError(Exception):
    """A run cannot continue. The message is printed after `error: `, and says what happened and what to do.

    Attributes:
        exit_code: The exit code of the process.
    """

    exit_code = 4


class UsageError(AuditError):
    """The command line or the combination of inputs makes no sense."""

    exit_code = 2

    def _render_traceback_(self) -> list[str]:
        """Makes a notebook show only the message. The mistake is in the cell, not in the lines of the traceback."""
        return [f"{type(self).__name__}: {self}"]


class ConfigError(UsageError):
    """A configuration file or value is wrong."""


class UnsupportedEnvironment(UsageError):
    """Java, Python, a package or a JAR is missing or too old."""


class OutputConflict(UsageError):
    """The output root belongs to another cluster, or to a version with other tables."""


class ForeignData(UsageError):
    """Something that the audit did not write has a name that the audit needs."""

    def __init__(self, what: str, other_choice: str = "another --output") -> None:
        super().__init__(what, other_choice)

    def __str__(self) -> str:
        what, other_choice = self.args
        return sanitise(
            f"{what} is in the way, and nothing shows that the audit wrote it. The audit replaces only its own "
            f"data. Move it elsewhere, or use {other_choice}."
        )


class UnknownCluster(UsageError):
    """A run without a cluster id cannot be published."""

    def __str__(self) -> str:
        return (
            "publishing needs the id of the cluster, because several clusters share the tables. The input does "
            "not show that id, so audit it with --cluster-id ID."
        )


class LostTable(UsageError):
    """An answer needs a table that the output no longer holds. `folder` is its place, such as `bronze/entry`."""

    def __init__(self, folder: str) -> None:
        super().__init__(folder)
        self.folder = folder

    def __str__(self) -> str:
        return (
            f"the output has lost its table {self.folder}, which this answer "
            "needs. Restore the table, or run the audit again."
        )


class StorageError(AuditError):
    """An object store or the log of a Delta table cannot be read or written.

    Attributes:
        is_transient: The store was overloaded or did not answer. The same work may succeed later or on another host.
    """

    def __init__(self, *args: str, is_transient: bool = False) -> None:
        super().__init__(*args)
        self.is_transient = is_transient


class NodeError(StorageError):
    """One executor cannot do what the driver can. The message names its host, its user and the path."""


class InputReadError(StorageError):
    """A store or a node did not deliver a file of the input. The message lacks its `path`, which may be private."""

    def __init__(self, cause: str, path: str, *, is_transient: bool = False) -> None:
        super().__init__(cause, path, is_transient=is_transient)
        self.cause = cause
        self.path = path

    def __str__(self) -> str:
        return str(self.name_file("a file"))

    def name_file(self, name: str) -> StorageError:
        """Returns the error with a name of the file that may be shown."""
        return StorageError(
            f"{name} of the input could not be read: {self.cause}", is_transient=self.is_transient
        )


class SparkNotStarted(AuditError):
    """Spark's JVM ended at once. `log` is where its messages are, unless they went to standard error."""

    def __init__(self, log: str | None) -> None:
        super().__init__(log)
        self.log = log

    def __str__(self) -> str:
        where = f". Look for the reason in {self.log}" if self.log else ""
        return f"Spark did not start{where}"


class OutputChanged(AuditError):
    """The tables no longer hold what an audit stored."""


class OutputLocked(AuditError):
    """Another run holds the output root."""


class SelfCheckFailed(AuditError):
    """The bundled sample did not give the findings that it is known to hold."""
