"""Divides `--max-bytes-per-second` among tasks.

Executors can be added at any time, so all tasks of a job may run at once. Each therefore gets its part of the rate,
and a job has no more tasks than can be expected to run.
"""

import math

from pipeline.storage import workers
from pipeline.wire.limits import MIB

GUESSED_RECORD_BYTES = 500
"""For dividing work of which only the offsets are known."""
_RATE_PER_CONNECTION = 32 * MIB


def count_connections(bytes_per_second: float) -> int:
    """Returns how many connections it takes to reach a rate."""
    return math.ceil(bytes_per_second / _RATE_PER_CONNECTION)


def count_payload_tasks(bytes_per_second: float, core_count: int) -> int:
    """Returns the most tasks for a job that fetches payloads. They also decode them, so each core gets one."""
    return max(count_connections(bytes_per_second), core_count)


def count_readers(task_count: int) -> int:
    """Returns how many attempts of these tasks can read at the same time."""
    return 2 * task_count if workers.has_speculation() else task_count
