"""Prints the modules that took longest, with their fixtures. pytest's `--durations` lists only single tests."""

from collections import Counter


def print_slowest_modules(terminal, count):
    """An audit that several modules share counts for the first of them."""
    seconds = Counter()
    for reports in terminal.stats.values():
        for report in reports:
            if hasattr(report, "duration"):
                seconds[report.nodeid.partition("::")[0]] += report.duration
    terminal.section("slowest modules")
    for module, duration_s in seconds.most_common(count):
        terminal.line(f"{duration_s:6.0f} s  {module}")
    terminal.line(f"{seconds.total():6.0f} s  all {len(seconds)} modules, summed over the workers")
