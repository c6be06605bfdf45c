"""Imports Great Expectations without `scipy.stats`, which takes a third of the time and serves three expectations."""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.util import LazyLoader, find_spec, module_from_spec


def _import_on_first_use(package: str, name: str) -> None:
    """Follows "Implementing lazy imports" in the documentation of `importlib`."""
    spec = None if f"{package}.{name}" in sys.modules else find_spec(f"{package}.{name}")
    if spec is not None and spec.loader is not None:
        spec.loader = LazyLoader(spec.loader)
        module = sys.modules[spec.name] = module_from_spec(spec)
        spec.loader.exec_module(module)
        setattr(import_module(package), name, module)


_import_on_first_use("scipy", "stats")

import great_expectations as gx  # noqa: E402 - it imports scipy.stats, which has to be lazy by then

__all__ = ["gx"]
