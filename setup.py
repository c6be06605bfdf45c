"""Moves the code below `kafka_transaction_audit` when a wheel is built. All other settings are in `setup.cfg`.

Many projects have their own `jobs`, `pipeline` or `schemas`, so an installation must not take these names.
"""

import ast
import shutil
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py
from setuptools.command.editable_wheel import editable_wheel

PACKAGE = "kafka_transaction_audit"
MOVED = ("jobs", "pipeline", "schemas")
EDITABLE_LINKS = Path(".editable")


def is_moved(module: str) -> bool:
    return module.partition(".")[0] in MOVED


def rewrite_imports(file: Path) -> None:
    """Changes only import statements, so texts and line numbers are those of the repository."""
    source = file.read_text(encoding="utf-8")
    lines = source.split("\n")
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom) and node.level == 0 and is_moved(node.module):
            old, new = "from ", f"from {PACKAGE}."
        elif isinstance(node, ast.Import) and any(is_moved(alias.name) for alias in node.names):
            if any(alias.name not in MOVED for alias in node.names):
                raise ValueError(f"{file}:{node.lineno}: write this as `from ... import ...`")
            old, new = "import ", f"from {PACKAGE} import "
        else:
            continue
        lines[node.lineno - 1] = lines[node.lineno - 1].replace(old, new, 1)
    file.write_text("\n".join(lines), encoding="utf-8")


class BuildBelowPackage(build_py):
    def run(self) -> None:
        if self.editable_mode:  # An editable installation runs the clone as it is.
            super().run()
            return
        built = Path(self.build_lib)
        for name in (PACKAGE, *MOVED):
            if (built / name).exists():  # An earlier build has left it.
                shutil.rmtree(built / name)
        super().run()
        for name in MOVED:
            (built / name).rename(built / PACKAGE / name)
        for file in built.rglob("*.py"):
            rewrite_imports(file)


class LinkPackages(editable_wheel):
    """Makes `pip install -e` put a folder with links to the packages on Python's path.

    Type checkers cannot follow the import hook that setuptools would install, and any folder named `pipeline` would
    win against it. The root of the clone must stay off the path, because it also has `tests` and `tools`.
    """

    def run(self) -> None:
        EDITABLE_LINKS.mkdir(exist_ok=True)
        for name in self.distribution.packages:
            if "." not in name:
                link = EDITABLE_LINKS / name
                link.unlink(missing_ok=True)
                link.symlink_to(Path("..", self.package_dir.get(name, name)))
        self.package_dir = {"": str(EDITABLE_LINKS)}
        super().run()


setup(cmdclass={"build_py": BuildBelowPackage, "editable_wheel": LinkPackages})
