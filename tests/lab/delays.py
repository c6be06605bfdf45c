"""Holds threads of a Java program with Byteman, so that a race happens every time.

A rule only waits, as a busy machine would. It changes no value of the program.
"""

import json
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.lab import artifacts

BYTEMAN = "4.0.27"
_RULE = """RULE {name}
CLASS {class_name}
METHOD {method}
AT {at}
BIND flag = new java.io.File({flag}); command = new String[] {{{command}}}
IF flag.exists() && ({condition})
DO Runtime.getRuntime().exec(command).waitFor()
ENDRULE
"""
_WAIT = """echo >> "$2"
while [ -e "$1" ] && kill -0 $PPID; do sleep 0.05; done
"""
"""Byteman's rules have no loops, so a thread waits for this script."""


class Delay:
    """A place at which every thread waits for as long as the delay is on. It is off at first.

    Args:
        folder: A new folder. Its name is the name of the rule.
        class_name: The class with its package.
        method: The name of the method, with the types of its parameters if it is overloaded.
        at: A location of Byteman, such as `EXIT` or `INVOKE append`.
        condition: An expression of Byteman that chooses the calls, such as `$1 == 7`. It must only read.
    """

    def __init__(
        self,
        folder: Path,
        class_name: str,
        method: str,
        *,
        at: str = "ENTRY",
        condition: str = "true",
    ) -> None:
        self.place = f"{class_name}.{method}"
        self.rule_file = folder / "rule.btm"
        self._flag = folder / "on"
        self._arrivals = folder / "arrivals"
        self._earlier_arrivals = 0
        folder.mkdir(parents=True)
        self._arrivals.touch()
        script = folder / "wait.sh"
        script.write_text(_WAIT)
        command = ("sh", script, self._flag, self._arrivals)
        rule = _RULE.format(
            name=folder.name,
            class_name=class_name,
            method=method,
            at=at,
            condition=condition,
            flag=json.dumps(str(self._flag)),
            command=", ".join(json.dumps(str(word)) for word in command),
        )
        self.rule_file.write_text(rule)

    def count_threads(self) -> int:
        """Returns how many threads have arrived since the delay was last switched on."""
        return self._count_arrivals() - self._earlier_arrivals

    def switch_on(self) -> None:
        self._earlier_arrivals = self._count_arrivals()
        self._flag.touch()

    def switch_off(self) -> None:
        """Lets the waiting threads continue."""
        self._flag.unlink(missing_ok=True)

    @contextmanager
    def holding(self) -> Iterator[None]:
        """Switches the delay on for a block, and fails if no thread arrives."""
        self.switch_on()
        try:
            yield
            self.wait_for_threads()
        finally:
            self.switch_off()

    def wait_for_threads(self, count: int = 1, timeout_s: float = 60) -> None:
        deadline = time.monotonic() + timeout_s
        while self.count_threads() < count:
            assert time.monotonic() < deadline, self._describe_failure()
            time.sleep(0.05)

    def check_fired(self) -> None:
        """Byteman ignores a rule that fits no method, and the program then runs without the race."""
        assert self._count_arrivals(), self._describe_failure()

    def _count_arrivals(self) -> int:
        return self._arrivals.stat().st_size

    def _describe_failure(self) -> str:
        return (
            f"too few threads reached {self.place}. To see what Byteman makes of "
            f"{self.rule_file}, set JAVA_TOOL_OPTIONS=-Dorg.jboss.byteman.verbose"
        )


def build_agent_options(delays: Sequence[Delay]) -> list[str]:
    """Returns the options with which Java loads the delays."""
    if not delays:
        return []
    name = f"byteman-{BYTEMAN}"
    jar = artifacts.fetch_files(name, f"org.jboss.byteman:byteman:{BYTEMAN}") / f"{name}.jar"
    scripts = ",".join(f"script:{delay.rule_file}" for delay in delays)
    return [f"-javaagent:{jar}={scripts}"]
