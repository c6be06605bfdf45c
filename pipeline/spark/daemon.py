"""The process that Python workers of a local run are forked from, with what they need imported once.

Spark starts it in place of `pyspark.daemon` (`spark.python.daemon.module`), with the archives `pyspark.zip` and
`py4j-*-src.zip` ahead on the path. It drops them, because they hold no compiled code and every task would read their
directories again (`pyspark.worker_util.setup_spark_files`). The installed packages have the same code, compiled.
"""

import gc
import sys
from fnmatch import fnmatch
from importlib import import_module
from importlib.util import find_spec
from pathlib import PurePath

from pipeline.model.installation import qualify_module

ARCHIVES = ("pyspark.zip", "py4j-*-src.zip")
PRELOADED = (
    "pyspark.worker",
    qualify_module("pipeline.bronze.ingest.worker"),
    qualify_module("pipeline.run.stages.coordinators"),
    qualify_module("pipeline.run.stages.offsets"),
    qualify_module("pipeline.run.stages.producers"),
)


def drop_archives(path: list[str]) -> list[str]:
    """Returns the entries of a module path that are not Spark's own archives."""
    return [
        entry for entry in path if not any(fnmatch(PurePath(entry).name, name) for name in ARCHIVES)
    ]


def main() -> None:
    """Import what workers need, and serve as `pyspark.daemon` does."""
    original_path = list(sys.path)
    sys.path[:] = drop_archives(original_path)
    if find_spec("pyspark") is None or find_spec("py4j") is None:
        sys.path[:] = original_path
    gc.disable()  # Imports leave no garbage, and looking for it took a fifth of their time.
    # macOS ends a forked process if its parent has used system frameworks, as NumPy and Arrow do.
    if sys.platform == "linux":
        for name in PRELOADED:
            import_module(name)
    from pyspark import daemon

    gc.freeze()  # a worker collects garbage after every task, and would go through all of these modules each time
    gc.enable()
    daemon.manager()


if __name__ == "__main__":
    main()
