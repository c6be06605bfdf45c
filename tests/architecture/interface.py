"""Lists the names on which users' programs rely. `python -m tests.architecture.interface` prints them as YAML."""

import inspect
import re
from pkgutil import resolve_name

import click
import yaml

import kafka_transaction_audit as kta
from jobs.cli import cli
from pipeline import collect
from pipeline.gold.registry.detectors import DECLARED
from pipeline.model.installation import ROOT
from pipeline.settings.config import Config
from pipeline.settings.validation import list_sections
from schemas import DOCUMENTED, mirror, published

DOCUMENTED_FUNCTIONS = (
    "jobs.cli.run",
    "pipeline.catalog.open_tables",
    "pipeline.catalog.register_tables",
    "pipeline.spark.session.build",
    "pipeline.spark.source.register",
    "pipeline.storage.store.join",
    "pipeline.storage.store.read_text",
    "testing.KafkaAudit.__call__",
)
"""What the manual calls beside the package's own names. The last is the fixture `kafka_audit`."""


def describe_interface():
    """Maps each owner, such as `command audit`, to its names. A compatible change only adds to them."""
    parts = (list_python(), list_commands(), list_settings(), list_tables(), list_detectors())
    return {owner: sorted(set(names)) for part in parts for owner, names in part}


def list_python():
    yield "package", kta.__all__
    yield "samples", kta.SAMPLES
    for name in (*kta.__all__, *DOCUMENTED_FUNCTIONS):
        value = resolve_name(f"{kta.__name__}.{name}")
        if inspect.isclass(value):
            yield from list_class(name, value)
        elif callable(value):
            yield f"function {name}", list_arguments(value)


def list_class(name, cls):
    assigned = re.findall(r"\bself\.(\w+)(?::[^=\n]+)? = ", inspect.getsource(cls))
    members = {*vars(cls), *inspect.get_annotations(cls), *assigned}
    public = sorted(member for member in members if not member.startswith("_"))
    yield f"class {name}", public
    for member in public:
        if inspect.isfunction(method := vars(cls).get(member)):
            yield f"function {name}.{member}", list_arguments(method)


def list_arguments(function):
    """Yields each way to give an argument: by its name, by its position, or not at all."""
    for position, (name, parameter) in enumerate(inspect.signature(function).parameters.items()):
        if parameter.kind is not parameter.POSITIONAL_ONLY:
            yield name
        if parameter.kind < parameter.KEYWORD_ONLY:
            yield f"{name} at {position}"
        if parameter.default is not parameter.empty:
            yield f"without {name}"


def list_commands():
    yield "program", list_flags(cli)
    for name, command in cli.commands.items():
        yield f"command {name}", list_flags(command)
    actions = collect.build_parser("collect")._actions
    yield "collector", [flag for action in actions for flag in action.option_strings]


def list_flags(command):
    for option in command.params:
        if isinstance(option, click.Option):
            yield from (*option.opts, *option.secondary_opts)
            for choice in getattr(option.type, "choices", ()):
                yield f"{option.opts[0]}={choice}"


def list_settings():
    for section, model in list_sections(Config):
        keys = [field.alias or name for name, field in model.model_fields.items()]
        yield f"settings {section}".strip(), keys


def list_tables():
    for table in (*DOCUMENTED.values(), *mirror.OWN_TABLES):
        yield f"table {table.full_name}", table.add_code_names().names
    for table in published.TABLES:
        yield f"published table {table.name}", [column.name for column in table.columns]


def list_detectors():
    """Suppressions and the rules of the gate name these classes."""
    for code, detector in DECLARED.items():
        yield f"detector {code}", [str(entry.name) for entry in detector.classes]


def select_documented(interface):
    """Leaves out each name, and each owner, that neither the manual nor the notebooks have."""
    files = (ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("notebooks/*.py"))
    words = set(re.findall(r"\w+", " ".join(file.read_text() for file in files))) | {
        "at",
        "without",
    }

    def is_shown(name):
        return all(word in words or word.isdigit() for word in re.findall(r"\w+", name))

    return {
        owner: list(filter(is_shown, names))
        for owner, names in interface.items()
        if is_shown(owner.removesuffix(".__call__").rpartition(".")[2])
    }


if __name__ == "__main__":
    documented = select_documented(describe_interface())
    print(yaml.safe_dump(documented, default_flow_style=None, width=110), end="")
