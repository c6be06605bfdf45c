"""A dump that shows a failed command cannot pass. The noise of a command that succeeds does no harm."""

import io
import json
import zipfile

import pytest

from pipeline.wire.dump_text.section import TOOL_FAILED
from tests.bronze.inputs.reading import LOG, plan_inputs, write_files
from tests.bronze.inputs.test_large_texts import print_batch, print_heading, print_log
from tests.support.dump_sections import parse

START = "Log starting offset: 0\n"
DUMP = print_log("a-0", range(2)).decode()
UNCAUGHT = (
    'Exception in thread "main" org.apache.kafka.common.errors.CorruptRecordException: size 3'
)
JMX = """Error: Exception thrown by the agent : java.rmi.server.ExportException: Port already in use: 9999
\tat java.rmi/sun.rmi.transport.LiveRef.exportObject(LiveRef.java:147)
\t... 2 more"""
FAILURES = [
    UNCAUGHT,
    JMX,
    "Terminating due to java.lang.OutOfMemoryError: Java heap space",
    "Error occurred during initialization of VM",
    "# A fatal error has been detected by the Java Runtime Environment:",
    "Killed",
    "Terminated",
    "dump.sh: line 3:  4711 Killed                  java -cp libs",
    "^C",
    "bash: kafka-dump-log.sh: command not found",
    "sh: 1: /opt/kafka/bin/kafka-dump-log.sh: Permission denied",
    "/opt/kafka/bin/kafka-run-class.sh: line 347: exec: java: not found",
    'Missing required argument "[files]"',
    "command terminated with exit code 137",
    'Error from server (NotFound): pods "kafka-0" not found',
    "Connection to broker1 closed by remote host.",
    "Read from remote host broker1: Connection reset by peer",
    "xargs: kafka-dump-log.sh: terminated by signal 9",
    "[1]    4711 killed     kafka-dump-log.sh",
    "Command exited with non-zero status 1",
    "zsh: no matches found: b-0/*.log",
    "gzip: stdin: unexpected end of file",
    "Getötet",
]
NOISE = """mkdir: cannot create directory '/opt/kafka/bin/../logs': Permission denied
SLF4J: Class path contains multiple SLF4J bindings.
log4j:ERROR setFile(null,true) call failed.
java.io.FileNotFoundException: /opt/kafka/logs/tools.log (No such file or directory)
\tat java.base/java.io.FileOutputStream.open0(Native Method)
\t... 2 more
Picked up JAVA_TOOL_OPTIONS: -XX:+ExitOnOutOfMemoryError
kafka-1 exited with code 0
Connection to broker1 closed.
Our application gets org.apache.kafka.common.errors.ProducerFencedException.
"""
FORMS = {
    "plain": "{}".format,
    "kubectl": "[pod/dump-1/kafka] {}".format,
    "compose": "\x1b[36mkafka-1  | \x1b[0m{}".format,
    "red": "\x1b[31m{}\x1b[0m\r".format,
    "grep": "a.txt:12:{}".format,
    "diff": "+{}".format,
    "journald": "Nov 27 23:53:22 broker-1 kafka[812]: {}".format,
    "json": lambda line: json.dumps({"log": f"{line}\n", "stream": "stderr"}),
    "CSV": lambda line: '"' + line.replace('"', '""') + '"',
}


def convert(text, form):
    return "".join(f"{FORMS[form](line)}\n" for line in text.splitlines()).encode()


def list_unread(folder, files):
    return [(file.name, file.reason) for file in plan_inputs(write_files(folder, files)).unread]


@pytest.mark.parametrize("failure", FAILURES, ids=range(len(FAILURES)))
def test_a_failure_counts_behind_any_prefix_and_in_any_file(failure, tmp_path):
    files = {}
    for form in FORMS:
        files[f"{form}/before.txt"] = convert(f"{failure}\n{DUMP}", form)
        files[f"{form}/after.txt"] = convert(DUMP + failure, form)
        files[f"{form}/stderr.txt"] = convert(failure, form)
    assert sorted(list_unread(tmp_path, files)) == [(name, TOOL_FAILED) for name in sorted(files)]


@pytest.mark.parametrize("form", FORMS)
def test_noise_is_no_failure(form, tmp_path):
    files = {
        "a.txt": NOISE + DUMP + NOISE,
        "stderr.txt": NOISE,
        "server.log": "[2024-01-01 10:00:00,123] ERROR died\njava.lang.OutOfMemoryError: Java heap space",
        "app.txt": f"{UNCAUGHT}\n\tat com.shop.Payer.main(Payer.java:7)",
    }
    assert not list_unread(tmp_path, {name: convert(text, form) for name, text in files.items()})


@pytest.mark.parametrize("form", FORMS)
def test_invalid_bytes_count_behind_any_prefix(form):
    (section,) = parse(convert(f"{DUMP}Found 37 invalid bytes at the end of {LOG}", form))
    assert section.torn_bytes == 37


@pytest.mark.parametrize(
    "end",
    [
        print_heading("b-0") + "Getötet\n".encode(),
        print_heading("b-0") + f"{START}java.nio.file.AccessDeniedException: b-0\n".encode(),
        print_batch(2, b"x" * 60)[:-59] + b"command terminated with exit code 137\n" * 2,
        print_batch(2, "ä".encode() * 40 + b"\xff") + b"Killed\n",
        print_heading("b-0", f"{0:020}.index") + UNCAUGHT.encode(),
        print_heading("a-0", f"{0:020}.index") + JMX.encode(),
    ],
    ids=["no start", "any exception", "in a payload", "after one", "index first", "next command"],
)
def test_the_place_of_an_error_shows_a_failure(end, tmp_path):
    assert ("a.txt", TOOL_FAILED) in list_unread(tmp_path, {"a.txt": DUMP.encode() + end})


def test_a_payload_may_hold_an_error(tmp_path):
    text = print_heading("a-0") + print_batch(0, f"{JMX}\n{UNCAUGHT}".encode())
    assert not list_unread(tmp_path, {"a.txt": text})


@pytest.mark.parametrize("content", [b"", b"Zugriff verweigert\n"])
def test_a_text_that_is_named_like_the_dumps_must_hold_one(content, tmp_path):
    files = {"a-0.txt": DUMP.encode(), "a-1.txt": content, "a-0.err": b"", "notes-1.md": b""}
    assert list_unread(tmp_path, files) == [("a-1.txt", "io")]


def test_a_failure_without_any_dump_is_named(tmp_path):
    assert list_unread(tmp_path, {"a.txt": JMX.encode()}) == [("a.txt", TOOL_FAILED)]


@pytest.mark.parametrize(
    ("line", "is_failure"),
    [
        ("tsh: failed to read from the session", True),
        ("ERRO[0010] the stream broke", True),
        ("bash: ~/.bashrc: Permission denied", False),
        ("note: the consumer failed here", False),
    ],
)
def test_a_message_of_another_program_after_the_last_batch(line, is_failure, tmp_path):
    assert bool(list_unread(tmp_path, {"a.txt": f"{DUMP}{line}\n".encode()})) == is_failure


@pytest.mark.parametrize(
    "noise",
    [NOISE * 500, "2025-04-01T10:00:00.123456Z main ERROR Reconfiguration failed\n"],
    ids=["many commands", "Log4j 2"],
)
def test_noise_hides_no_failure_in_a_file_of_its_own(noise, tmp_path):
    files = {"a.txt": DUMP.encode(), "good.err": noise.encode(), "bad.err": (noise + JMX).encode()}
    assert list_unread(tmp_path, files) == [("bad.err", TOOL_FAILED)]


def test_an_exception_at_an_index_ends_the_list_of_files(tmp_path):
    index = print_heading("a-0", f"{0:020}.index") + f"{UNCAUGHT}\n".encode()
    files = {
        "list/a.txt": DUMP.encode() + index,
        "loop/a.txt": index + DUMP.encode(),
        "separate/log.txt": DUMP.encode(),
        "separate/index.txt": index,
    }
    assert list_unread(tmp_path, files) == [("list/a.txt", TOOL_FAILED)]


@pytest.mark.parametrize("name", ["more.zip", "../b.txt", "/tmp/b.txt"])
def test_a_member_that_is_not_opened_may_be_a_part_of_the_dump(name, tmp_path):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("a.txt", DUMP)
        archive.writestr(name, print_log("b-0", range(2)))
    ((member, reason),) = list_unread(tmp_path, {"a.zip": packed.getvalue()})
    assert member.endswith(name)
    assert reason == "io"
