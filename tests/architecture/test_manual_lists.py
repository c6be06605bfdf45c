"""The lists and imports that the manual gives by hand agree with the code."""

import re
from types import SimpleNamespace

import pytest

from pipeline.bronze.coverage.nights.night import FullRead
from pipeline.model.installation import ROOT
from pipeline.replay.markers.outcome import Basis, RecordOutcome
from pipeline.settings.applications import DeclaredApplication
from pipeline.spark import tuning
from pipeline.spark_compat import PARAMETER_SETTINGS
from schemas.delivery import MissingCause

DOCS = ROOT / "docs"
TEXTS = {
    str(file.relative_to(ROOT)): file.read_text(encoding="utf-8")
    for file in [ROOT / "README.md", *DOCS.rglob("*")]
    if file.suffix in (".md", ".py", ".yaml")
}


def read_section(page, title):
    """Returns the text up to the next heading of any level."""
    return TEXTS[f"docs/{page}"].split(f"# {title}\n")[1].split("\n#")[0]


def read_first_column(page, title):
    rows = read_section(page, title).split("\n|---")[1]
    return set(re.findall(r"(?m)^\| `(\w+)` \|", rows))


def test_the_checks_that_read_payloads_are_those_of_the_code():
    reading_keys = {
        key
        for key in DeclaredApplication.model_fields
        if DeclaredApplication.model_construct(**{key: True}).needs_payloads
    }
    section = read_section("concepts/privacy.md", "Checks that read payloads")
    items = "".join(re.findall(r"(?m)^\* .*", section))
    # `deduplicates` is valid only together with `by`.
    expected = (reading_keys - {"deduplicates"}) | {"deep", "gate.records"}
    assert set(re.findall(r"`([\w.]+)", items)) == expected


def test_no_other_page_lists_the_keys_that_read_payloads():
    for name, text in TEXTS.items():
        for passage in re.split(r"\n[\n|*]", text):
            if "`where`" in passage and "`upserts`" in passage:
                assert "payloads" not in passage, f"{name} should link concepts/privacy.md"


@pytest.mark.parametrize(
    ("page", "titles", "values"),
    [
        ("reference/incremental.md", ["When a partition is read in full"], set(FullRead)),
        (
            "reference/hangs.md",
            ["Why an outcome is unknown"],
            {basis for basis in Basis if basis.outcome is RecordOutcome.UNKNOWN},
        ),
        (
            "reference/pipeline-tables.md",
            ["Rows that were removed", "Records that were lost"],
            set(MissingCause) - {MissingCause.UNKNOWN},
        ),
    ],
    ids=["full_read_reason", "outcome_basis", "cause"],
)
def test_each_stored_value_has_a_row(page, titles, values):
    assert {value for title in titles for value in read_first_column(page, title)} == values


def test_the_overridden_spark_settings_are_listed():
    """The user of this session has set every setting to 1."""
    changed = set(PARAMETER_SETTINGS)
    conf = SimpleNamespace(
        isModifiable=lambda name: True,
        get=lambda name, default=None: "1",
        set=lambda name, value: changed.add(name),
    )
    spark = SimpleNamespace(conf=conf)
    section = read_section("reference/operations.md", "Your Spark settings")
    with (
        tuning.tune_session(spark, input_bytes=0),
        tuning.tune_for_tables(spark),
        tuning.allow_older_versions(spark),
    ):
        assert changed == set(re.findall(r"`(spark\.[\w.]+)`", section.split("\n|---")[1]))


def test_users_are_never_told_to_import_a_short_name():
    """An application may have its own `pipeline`, `jobs` or `schemas`. Only the project's own modules use these."""
    packages = "(?:pipeline|jobs|schemas)"
    short_import = rf"from {packages}[\w.]* import|import {packages}\b|from\s+(?:the\s+package\s+)?`{packages}[`.]"
    with_short_names = [name for name, text in TEXTS.items() if re.search(short_import, text)]
    assert with_short_names == ["docs/guides/extending.md"]


def test_the_documented_imports_work():
    pattern = r"from kafka_transaction_audit[\w.]* import \w+(?:, \w+)*"
    statements = set(re.findall(pattern, "\n".join(TEXTS.values())))
    assert statements
    for statement in statements:
        exec(statement, {})
