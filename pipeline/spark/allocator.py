"""Environment variables that say how Spark's Python workers take memory and give it back."""

from collections.abc import Mapping

_WORKER_SETTINGS = {
    "ARROW_DEFAULT_MEMORY_POOL": "system",
    "MALLOC_ARENA_MAX": "1",
    "MALLOC_TRIM_THRESHOLD_": str(128 << 20),
    "MALLOC_MMAP_THRESHOLD_": str(8 << 20),
    "GLIBC_TUNABLES": "glibc.malloc.hugetlb=1",
}
"""A replay makes many arrays of a few MiB. Mapping and clearing each of them would take half of a worker's time."""


def choose_worker_settings(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns the settings of Spark's Python workers. Where the user has set a value, it counts."""
    return {name: environment.get(name, value) for name, value in _WORKER_SETTINGS.items()}
