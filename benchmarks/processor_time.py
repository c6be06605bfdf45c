"""Measures the processor time of a process together with its JVM and its Python workers."""

from contextlib import suppress

import psutil


class ProcessorTime:
    """Adds up a process and all below it. One that has ended counts with the time that was last read of it."""

    def __init__(self, process_id: int) -> None:
        self._root = psutil.Process(process_id)
        self._seconds: dict[int, float] = {}

    def read_s(self) -> float:
        """Returns the seconds so far."""
        processes = [self._root]
        with suppress(psutil.NoSuchProcess):
            processes += self._root.children(recursive=True)
        for process in processes:
            with suppress(psutil.NoSuchProcess):
                times = process.cpu_times()
                self._seconds[process.pid] = times.user + times.system
        return sum(self._seconds.values())
