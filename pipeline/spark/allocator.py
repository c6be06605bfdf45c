"""Environment variables that make Python processes give free memory back to the system."""

from collections.abc import Mapping

ALLOCATOR_SETTINGS = {
    "ARROW_DEFAULT_MEMORY_POOL": "system",
    "MALLOC_ARENA_MAX": "1",
    "MALLOC_TRIM_THRESHOLD_": "1000000",
    "MALLOC_MMAP_THRESHOLD_": "262144",
}
"""Measured with 340 MB of input: the driver needs a quarter less memory."""

FETCH_SETTINGS = ALLOCATOR_SETTINGS | {
    "MALLOC_TRIM_THRESHOLD_": str(32 << 20),
    "MALLOC_MMAP_THRESHOLD_": str(4 << 20),
}
"""A fetch reuses its buffers of 1 MiB, which the system would otherwise map and clear for every answer."""

_WORKER_SETTINGS = ALLOCATOR_SETTINGS | {
    "MALLOC_TRIM_THRESHOLD_": str(128 << 20),
    "MALLOC_MMAP_THRESHOLD_": str(8 << 20),
    "GLIBC_TUNABLES": "glibc.malloc.hugetlb=1",
}
"""A replay makes many arrays of a few MiB. Mapping and clearing each of them took half of a worker's time."""


def choose_worker_settings(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns the settings of Spark's Python workers. Where the user has set another value than ours, it counts."""
    return _WORKER_SETTINGS | {
        name: environment[name]
        for name in _WORKER_SETTINGS
        if environment.get(name) not in (None, ALLOCATOR_SETTINGS.get(name))
    }
