"""The overview of detectors does not say that a class can fail a run if its severe findings are never proven.

A class declares its highest severity and its highest certainty, but not whether one finding can have both. So this
reads the calls that make findings. It sees those that name their class as `label=CLASS.name`.
"""

import ast
from collections import defaultdict
from importlib import import_module

from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, MAJOR, PROVEN
from pipeline.model.installation import ROOT
from tools import detectors


def list_calls():
    """Yields the class, and the keyword arguments, of each call that makes a finding."""
    for path in sorted((ROOT / "pipeline").rglob("*.py")):
        source = path.read_text(encoding="utf-8")
        if "label=" not in source:
            continue
        module = import_module(".".join(path.relative_to(ROOT).with_suffix("").parts))
        for call in ast.walk(ast.parse(source)):
            arguments = {word.arg: word.value for word in getattr(call, "keywords", ())}
            match arguments.get("label"):
                case ast.Attribute(ast.Name(name), "name") if hasattr(module, name):
                    yield getattr(module, name), arguments


def can_be_severe(finding_class, arguments):
    if "severity" not in arguments:
        return finding_class.severities[0] in (CRITICAL, MAJOR)
    return ast.unparse(arguments["severity"]) not in ("MINOR", "INFO")


def is_never_proven(arguments):
    for item in getattr(arguments.get("assumes"), "elts", ()):
        match item:
            case ast.Attribute(ast.Name("Assumption"), name):
                if Assumption[name].value.certainty != PROVEN:
                    return True
    return False


def test_a_class_whose_severe_findings_always_assume_something_is_not_listed():
    severe_calls = defaultdict(list)
    for finding_class, arguments in list_calls():
        if can_be_severe(finding_class, arguments):
            severe_calls[finding_class.code, finding_class.name].append(arguments)
    unproven = {key for key, calls in severe_calls.items() if all(map(is_never_proven, calls))}
    assert ("fencing_storm", "id_reuse_race") in unproven
    rows = detectors.render_overview().splitlines()
    assert not [
        (code, name)
        for code, name in sorted(unproven)
        if any(row.startswith(f"| [`{code}`]") and f"`{name}`" in row for row in rows)
    ]
