"""Imports Great Expectations. Other modules import this one before any part of that library.

It postpones `scipy.stats`, which takes a third of the time and serves three expectations, and `altair`, which draws
the charts of one.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from importlib.util import LazyLoader, find_spec, module_from_spec
from types import ModuleType

from pipeline.gate import unused_packages
from pipeline.spark_compat import silence_pandas_warning

_CONNECT_MESSAGES = "pyspark.sql.connect.proto"


def _import_on_first_use(package: str, name: str) -> None:
    """Follows "Implementing lazy imports" in the documentation of `importlib`."""
    spec = None if f"{package}.{name}" in sys.modules else find_spec(f"{package}.{name}")
    if spec is not None and spec.loader is not None:
        spec.loader = LazyLoader(spec.loader)
        module = sys.modules[spec.name] = module_from_spec(spec)
        spec.loader.exec_module(module)
        setattr(import_module(package), name, module)


class _Postponed(ModuleType):
    """Stands in for a package, and imports it when one of its names is used."""

    def __getattr__(self, name: str) -> object:
        if sys.modules.get(self.__name__) is self:
            del sys.modules[self.__name__]
        return getattr(import_module(self.__name__), name)


@contextmanager
def _postpone(package: str) -> Iterator[None]:
    """Gives `import PACKAGE` a stand-in during the block. That statement would wake a module of `LazyLoader`."""
    stand_in = _Postponed(package)
    sys.modules.setdefault(package, stand_in)
    try:
        yield
    finally:
        if sys.modules.get(package) is stand_in:
            del sys.modules[package]


@contextmanager
def _hide_unused_packages() -> Iterator[None]:
    """Great Expectations imports each of its optional packages that is installed."""
    hidden = unused_packages - sys.modules.keys()
    for package in hidden:
        sys.modules[package] = None  # type: ignore[assignment]  # Python then raises ImportError.
    try:
        yield
    finally:
        for package in hidden:
            del sys.modules[package]


@contextmanager
def _hide_unusable_spark_connect() -> Iterator[None]:
    """Great Expectations tries to import Spark Connect, and can do without it after an `ImportError`.

    Beside an application's older Protobuf or gRPC, the generated code of Spark Connect raises other errors. After
    the block, whoever really uses Spark Connect gets those errors again.
    """
    try:
        import_module(_CONNECT_MESSAGES)
    except Exception:  # Protobuf's `VersionError` has no other base class.
        sys.modules[_CONNECT_MESSAGES] = None  # type: ignore[assignment]  # Python then raises ImportError.
    try:
        yield
    finally:
        if sys.modules[_CONNECT_MESSAGES] is None:
            del sys.modules[_CONNECT_MESSAGES]


silence_pandas_warning()  # Great Expectations imports Spark Connect, also in a command that starts no Spark.
_import_on_first_use("scipy", "stats")

with _hide_unused_packages(), _hide_unusable_spark_connect(), _postpone("altair"):
    import great_expectations as gx

__all__ = ["gx"]
