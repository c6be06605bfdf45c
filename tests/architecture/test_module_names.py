"""In a wheel, our modules lie below `kafka_transaction_audit`. The build rewrites imports, but no strings."""

import ast
import pydoc
import re
from importlib import import_module

import pytest

import kafka_transaction_audit as kta
from pipeline.model.installation import ROOT
from tests.support.documented_imports import find_imports, list_documented_imports

MOVED = ("jobs", "pipeline", "schemas")
NAME = f"({'|'.join(MOVED)})"
MODULE_IN_TEXT = re.compile(
    rf"^{NAME}([.:][\w.:]*)?$|(-m|\bimport) {NAME}\b|\bfrom {NAME}\S* import\b"
)


def find_unmoved_names(source):
    """Returns the lines that name a module as only a clone does."""
    allowed, lines = set(), []
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Call(func=ast.Name(id="qualify_module")) | ast.BinOp(op=ast.Div()):
                allowed.update(ast.walk(node))  # Paths below ROOT are the same in a wheel.
            case ast.Constant(value=str(text)) if node not in allowed:
                if MODULE_IN_TEXT.search(text):
                    lines.append(node.lineno)
            case ast.Import(names=names):
                if any(re.match(rf"{NAME}\.", alias.name) for alias in names):
                    lines.append(node.lineno)
    return lines


@pytest.mark.parametrize(
    "source",
    [
        "import pipeline.audit",
        "import_module(f'pipeline.run.stages.{name}')",
        "files('schemas')",
        "print(f'run {python} -m jobs doctor')",
        "code = 'from jobs.cli import run'",
    ],
)
def test_a_name_that_the_build_would_miss_is_noticed(source):
    assert find_unmoved_names(source) == [1]


@pytest.mark.slow
def test_each_module_name_in_a_string_goes_through_qualify_module():
    places = [
        f"{file.relative_to(ROOT)}:{line}"
        for folder in (*MOVED, "kafka_transaction_audit", "notebooks")
        for file in (ROOT / folder).rglob("*.py")
        if file.name not in ("installation.py", "module_aliases.py")
        for line in find_unmoved_names(file.read_text())
    ]
    assert places == []


def test_the_package_has_each_name_that_it_offers():
    assert [name for name in kta.__all__ if not hasattr(kta, name)] == []
    classes = {name for name in kta.__all__ if isinstance(getattr(kta, name), type)}
    assert set(kta.__all__) - classes <= set(dir(kta))
    assert classes <= set(re.findall(r"\w+", kta.__doc__))


def test_the_help_of_the_package_fits_on_a_few_screens():
    assert len(pydoc.render_doc(kta).splitlines()) < 200


@pytest.mark.parametrize(
    "text",
    ["    from jobs.cli import run", "Write `from jobs.cli import run`.", "`jobs.cli.run(words)`"],
)
def test_an_import_in_a_page_is_noticed(text):
    assert find_imports(text) == ["from jobs.cli import run"]


def test_the_manual_and_the_notebooks_import_from_one_package():
    imports = list_documented_imports()
    assert {line.split()[1].partition(".")[0] for line in imports} == {kta.__name__}, imports
    exec("\n".join(imports), {})


@pytest.mark.parametrize("name", [*MOVED, "pipeline.model.errors"])
def test_a_clone_has_one_module_under_both_names(name):
    module = import_module(f"{kta.__name__}.{name}")
    assert module is import_module(name)
    assert module.__spec__.name == name


def test_an_unknown_long_name_is_not_found():
    with pytest.raises(ModuleNotFoundError):
        import_module(f"{kta.__name__}.pipeline.absent")
