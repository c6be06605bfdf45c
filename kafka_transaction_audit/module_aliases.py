"""Gives the modules of a clone the names that they have in a wheel, such as `kafka_transaction_audit.pipeline.catalog`.

So a program that follows the manual runs with both.
"""

import os
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import Any

_PACKAGE = "kafka_transaction_audit"
_NAMES = ("jobs", "pipeline", "schemas")


def add_long_names() -> None:
    """The finder comes first. Python's own would load a module a second time, under its long name."""
    sys.meta_path.insert(0, _LongNameFinder())


class _LongNameFinder:
    """Leads to the packages of a clone, which lie beside this one."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        package, _, short_name = name.partition(".")
        if package != _PACKAGE or short_name.partition(".")[0] not in _NAMES:
            return None
        if short_name in _NAMES:
            path = [os.path.dirname(os.path.dirname(__file__))]
        real = PathFinder.find_spec(short_name, path or [])
        if real is None:
            return None
        loader: Any = _Alias(real)
        alias = ModuleSpec(name, loader, origin=real.origin)
        alias.submodule_search_locations = real.submodule_search_locations
        return alias


class _Alias:
    """A loader that gives the real module itself, and no copy."""

    def __init__(self, real: ModuleSpec) -> None:
        self._name = real.name
        self._loader: Any = real.loader

    def create_module(self, spec: ModuleSpec) -> Any:
        """Until `exec_module` replaces this placeholder, another thread can get it. So it forwards to the module."""
        module = import_module(self._name)
        placeholder = ModuleType(spec.name)
        vars(placeholder)["__getattr__"] = lambda name: getattr(module, name)
        return placeholder

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = sys.modules[self._name]

    def get_data(self, pathname: str) -> Any:
        """`pkgutil` calls this."""
        return self._loader.get_data(pathname)

    def get_code(self, fullname: str) -> Any:
        """`python -m` calls this."""
        return self._loader.get_code(self._name)
