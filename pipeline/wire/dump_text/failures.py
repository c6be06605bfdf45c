"""Recognises the messages of a dump command that has failed, whatever stands in front of them.

Besides the tool, the JVM, the shell and the program that ran the command remotely can report the failure. The patterns
leave out what a command that succeeds may print too, such as log4j's errors about its own file.
"""

import re
from collections.abc import Iterable
from enum import Enum

from pipeline.wire.dump_text import pasted
from pipeline.wire.dump_text.lines import strip_decoration

_SEARCHED_LETTERS = 4096
_SEARCHED_LINES = 20_000
"""So many different lines of a file without a dump are searched. Each command repeats the same warnings."""
_SEARCHED_LINES_OF_OTHERS = 1_000
_TOOL_FRAME = r"\bat [\w./]{1,200}\.DumpLogSegments\b"
_UNCAUGHT = r"Exception in thread \S{1,6}main\b"
_NOT_RUN = (
    r"(?:(?:command )?not found|No such file or directory|Permission denied|Argument list too long)"
)
_SCRIPT_NOT_RUN = (
    rf"kafka-(?:dump-log|run-class)(?:\.sh|\.bat)?\W{{1,4}}(?:{_NOT_RUN}|is not recognized)"
)
_EXCEPTION = (
    _UNCAUGHT,
    _TOOL_FRAME,
    r"command terminated with exit code [1-9]",  # kubectl exec
    r"exited with (?:exit )?code [1-9]",  # docker compose, pdsh
    r"(?:Job failed:|Process completed with|script returned) exit code [1-9]",  # GitLab, GitHub, Jenkins
    r"non-zero return code",  # Ansible
    r'COMMAND_EXIT_CODE="[1-9]',  # script
    r"Command exited with non-zero status",  # time
    r"make(?:\[\d+\])?: \*\*\* ",
    r"^\[\d+\][+-]? Exit [1-9]",  # a background job
    r"Main process exited, code=\w+, status=[1-9]",  # systemd
)
_OF_TOOL = (
    r"Ignoring unknown file ",
    r"Missing required argument \S{1,3}\[files\]",
    r"is not a recognized option",
    r"Option \S{1,40} requires an argument",
    r"This tool helps to parse a log file",
    r"Classpath is empty\. Please build",
)
_OF_JVM = (
    r"Exception thrown by the agent|AgentConfigurationError",
    r"(?:Terminating|Aborting) due to java\.lang\.",
    r"java\.lang\.OutOfMemoryError(?::| thrown from)",
    r"Error occurred during initialization of ",
    r"Could not create the Java Virtual Machine",
    r"Could not find or load main class|LinkageError occurred while loading main class",
    r"Error: A JNI error has occurred",
    r"A fatal error has been detected by the Java Runtime",
    r"There is insufficient memory for the Java Runtime",
    r"FATAL ERROR in native method",  # A Java agent could not start.
)
_OF_SHELL = (
    _SCRIPT_NOT_RUN,
    rf"\b(?:java|docker|kubectl): {_NOT_RUN}",
    r"command not found: \S{0,200}kafka-",
    r"(?:^|\s)Killed(?:: 9)?$",
    r"^(?:Terminated|Aborted|Hangup)(?:: \d+)?$",
    r"^(?:Getötet|Processus arrêté|Terminado \(killed\)|Ucciso|Morto|Убито|已杀死|強制終了)$",
    r"(?:: \d+|\[\d+\][ +-]*\d*|zsh:) (?i:killed|terminated) ",
    r"terminated by signal \d|timeout: sending signal ",  # xargs, find, time and timeout
    r"(?:no matches found:|ls: cannot access) \S{1,400}\.log\b",
    r"gzip: \S{1,400}: unexpected end of file",
    r"CPU time limit exceeded|^The input line is too long|Terminate batch job",
    r"Segmentation fault|Bus error|\(core dumped\)|File size limit exceeded",
    r"write error: |No space left on device",
    r"sudo: (?:a password|a terminal) is required",
    r"^\^C",
)
_OF_CONNECTION = (
    r"Error from server\b|Unable to connect to the server|The connection to the server \S{1,200} was refused",
    r"error: (?:unable to upgrade connection|Internal error occurred|unexpected EOF|You must be logged in)",
    r"error: (?:error reading from error stream|cannot exec into a container|websocket: close)",
    r"Error response from daemon|OCI runtime exec failed|Cannot connect to the Docker daemon",
    r"the input device is not a TTY",
    r"ssh: (?:connect to host|Could not resolve hostname)|Permission denied \((?:publickey|password)",
    r"Host key verification failed|Connection to \S{1,200} closed by remote host",
    r"(?:client_loop|packet_write_wait): |Timeout, server \S{1,200} not responding",
    r"Read from remote host \S{1,200}: |Connection (?:reset|closed) by \S{1,200} port \d",
    r"error waiting for container: |next reader: ",  # docker, kubectl
    r"Job's log exceeded limit of ",  # GitLab
)
_EXCEPTION_PATTERN = re.compile("|".join(_EXCEPTION))
_OTHER_PATTERN = re.compile("|".join((*_OF_TOOL, *_OF_JVM, *_OF_SHELL, *_OF_CONNECTION)))
_NAMES_TOOL = re.compile(rf"{_TOOL_FRAME}|{_SCRIPT_NOT_RUN}|{_UNCAUGHT}.{{1,400}}\d{{20}}\.log")
_OF_OTHER_PROGRAM = re.compile(
    # Log4j 2 reports its own problems as `main ERROR`, also in the tool.
    r"\d\d:\d\d:\d\d.{0,80}\b(?<!\smain )(?:DEBUG|INFO|WARN|ERROR)\b|\bat [\w.$/]{1,200}\.main\("
)
_ANY_ERROR = re.compile(
    rf"(?:[\w$]+\.)+[\w$]*(?:Exception|Error)\b|(?:[Ee]rror|[Ff]atal|ERROR|FATAL): "
    # Kafka's scripts go on without a folder for their own logs, and a shell without its profile or locale.
    rf"|(?!\S*mkdir: |.*(?:bashrc|profile|setlocale): )\S+: .*{_NOT_RUN}$"
    r"|(?!(?:\S*mkdir|log4j): )[a-z][\w./-]*: (?:\S+: )?(?:error|failed|unexpected|unable to|timed out)\b"
    r"|ERRO\[\d+\] |E\d{4} \d\d:\d\d:\d\d"  # the logs of programs in Go
)
_FRAME = re.compile(r"\bat [\w.$/<>@-]{1,300}\([^()]*\)")
_OMITTED_FRAMES = re.compile(r"\.\.\. \d+ (?:more|common frames omitted)")


class DumpFailure(Enum):
    """What a line says about a dump command."""

    EXCEPTION = "the tool has thrown an exception, or has ended with an exit code other than 0"
    OTHER = "the tool did not start, was ended from outside, or lost its connection"


def detect_failure(line: str, *, follows_dump: bool = False) -> DumpFailure | None:
    """Takes a line that is neither a batch nor a record, and returns the failure that it shows.

    If it `follows_dump`, it comes directly after a line of the tool. Then any error counts, and not only a known one.
    """
    forms = _list_forms(line)
    if any(map(_OTHER_PATTERN.search, forms)):
        return DumpFailure.OTHER
    if any(map(_EXCEPTION_PATTERN.search, forms)) or (
        follows_dump and any(map(_ANY_ERROR.match, forms))
    ):
        return DumpFailure.EXCEPTION
    return None


def find_failed_command(lines: Iterable[str]) -> int | None:
    """Takes the lines of a file without a dump, and returns the number of the first that shows a failed dump command.

    The errors in the log or the stack trace of another program count only if they name the tool.
    """
    first = None
    is_of_other_program = False
    seen: set[str] = set()
    for number, line in enumerate(lines, 1):
        if line in seen:
            continue
        seen.add(line)
        if len(seen) > (_SEARCHED_LINES_OF_OTHERS if is_of_other_program else _SEARCHED_LINES):
            break
        if first is None and detect_failure(line):
            first = number
        forms = _list_forms(line)
        if any(map(_NAMES_TOOL.search, forms)):
            return first or number
        is_of_other_program |= any(map(_OF_OTHER_PROGRAM.search, forms))
    return None if is_of_other_program else first


def ends_stack_trace(before: str, line: str) -> bool:
    """Whether a line such as `... 2 more` is Java's own, because the line before it is a stack frame."""
    return bool(_OMITTED_FRAMES.fullmatch(line) and any(map(_FRAME.search, _list_forms(before))))


def _list_forms(line: str) -> set[str]:
    """Returns a line with and without each prefix, because the beginning of a message can look like one."""
    restored = pasted.restore_line(line[:_SEARCHED_LETTERS]).rstrip()
    stripped = strip_decoration(restored)
    return {restored, stripped, strip_decoration(pasted.split_origin(stripped)[1])}
