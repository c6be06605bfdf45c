"""Environment variables that make Python processes give free memory back to the system."""

ALLOCATOR_SETTINGS = {
    "ARROW_DEFAULT_MEMORY_POOL": "system",
    "MALLOC_ARENA_MAX": "1",
    "MALLOC_TRIM_THRESHOLD_": "1000000",
    "MALLOC_MMAP_THRESHOLD_": "262144",
}
"""Measured with 340 MB of input: the driver needs a quarter less memory, a Python worker a third less."""

FETCH_SETTINGS = ALLOCATOR_SETTINGS | {
    "MALLOC_TRIM_THRESHOLD_": str(32 << 20),
    "MALLOC_MMAP_THRESHOLD_": str(4 << 20),
}
"""A fetch reuses its buffers of 1 MiB, which the system would otherwise map and clear for every answer."""
