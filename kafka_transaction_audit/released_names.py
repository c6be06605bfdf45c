"""Lets `jobs`, `pipeline` and `schemas` lead to the installed modules, unless something else has that name.

`setup.py` installs this file outside the package, with a `.pth` file that calls `install` whenever Python starts. So it
imports almost nothing until one of the names is asked for.

pytest would warn that this module was imported before it, but for this word: PYTEST_DONT_REWRITE
"""

from __future__ import annotations

import os
import sys
from zipimport import zipimporter

TYPE_CHECKING = False  # Importing `typing` would slow down every start.
if TYPE_CHECKING:
    from collections.abc import Sequence
    from importlib.machinery import ModuleSpec
    from types import ModuleType
    from typing import Any

_PACKAGE = "kafka_transaction_audit"
_NAMES = ("jobs", "pipeline", "schemas")


def install() -> None:
    """The finder comes first. Python's own would load `pipeline.catalog` a second time, under that name."""
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())


class _Finder:
    def __init__(self) -> None:
        self._is_asking_others = False  # Some finders ask all others too, which includes this one.

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name.partition(".")[0] not in _NAMES or self._is_asking_others:
            return None
        if parent := name.rpartition(".")[0]:
            is_ours = getattr(sys.modules.get(parent), "__name__", "") == f"{_PACKAGE}.{parent}"
            return _find_alias(name, path) if is_ours else None
        return self._ask_others(name) or _find_alias(name, _find_package_path())

    def _ask_others(self, name: str) -> ModuleSpec | None:
        self._is_asking_others = True
        try:
            for finder in sys.meta_path:
                spec = finder.find_spec(name, None) if hasattr(finder, "find_spec") else None
                if spec is not None and not _is_left_over(spec):
                    return spec
            return None
        finally:
            self._is_asking_others = False


def _is_left_over(spec: ModuleSpec) -> bool:
    """Whether this is only a folder of an earlier release, which pip has kept for the bytecode in it."""
    folders = set(map(os.path.realpath, spec.submodule_search_locations or ()))
    if len(folders) != 1:
        return False
    (former,) = folders
    # `__file__` does not show where pip has installed the package, because it can lie in the wheel of `--py-files`.
    if not os.path.exists(os.path.join(os.path.dirname(former), f"{_PACKAGE}.pth")):
        return False
    return all(folder.endswith("__pycache__") for folder, _, files in os.walk(former) if files)


def _find_package_path() -> Sequence[str] | None:
    from importlib.util import find_spec

    package = find_spec(_PACKAGE)
    return package.submodule_search_locations if package else None


def _find_alias(name: str, path: Sequence[str] | None) -> ModuleSpec | None:
    from importlib.machinery import ModuleSpec, PathFinder

    real = PathFinder.find_spec(f"{_PACKAGE}.{name}", path or [])
    if real is None:
        return None
    loader: Any = _ArchiveAlias(real) if isinstance(real.loader, zipimporter) else _Alias(real)
    alias = ModuleSpec(name, loader, origin=real.origin)
    alias.submodule_search_locations = real.submodule_search_locations
    return alias


class _Alias:
    """A loader that gives the installed module itself, and no copy."""

    def __init__(self, real: ModuleSpec) -> None:
        self._name = real.name
        self._loader: Any = real.loader

    def create_module(self, spec: ModuleSpec) -> Any:
        """Until `exec_module` replaces this placeholder, another thread can get it. So it forwards to the module."""
        from importlib import import_module
        from types import ModuleType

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


class _ArchiveAlias(_Alias, zipimporter):
    """Released copies of `jobs/main.py` unpack the wheel of `--py-files` only if `jobs` has a loader of this kind."""

    def __init__(self, real: ModuleSpec) -> None:
        _Alias.__init__(self, real)
        zipimporter.__init__(self, self._loader.archive)
