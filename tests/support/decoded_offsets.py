"""Notes which offsets the tasks of a comparison are told to decode."""

from collections import Counter
from contextlib import contextmanager
from itertools import chain
from unittest.mock import patch

from pipeline.applications.by_id.read.topics import log_shares


@contextmanager
def count_decoded():
    """Yields the number by topic. An offset counts again for each further pass over it."""
    counts = Counter()
    divide_logs = log_shares._divide_logs

    def note(run, readings):
        shares = divide_logs(run, readings)
        for part in chain(*shares):
            start = max(part.offsets.start, part.copied.start)
            counts[part.task.topic] += min(part.offsets.stop, part.copied.stop) - start
        return shares

    with patch.object(log_shares, "_divide_logs", note):
        yield counts
