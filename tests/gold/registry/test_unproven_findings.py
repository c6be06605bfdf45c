"""Which unproven findings keep a run from passing."""

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.gold.registry.doubt_rules import apply_doubt_rules
from pipeline.settings.applications import DeclaredApplication
from tests.gold.test_proofs import make_fault

DECLARATIONS = {
    "other": {"group": "other"},
    "group": {"group": "g"},
    "count": {"group": "g", "outputs": "out", "outputs_per_input": 1},
    "pipeline": {"group": "g", "outputs": "out", "outputs_per_input": 1, "by": "key"},
}
LIKELY = {"group_id": "g", "status": "open", "severity": "major", "certainty": "consistent_with"}


@pytest.mark.parametrize(
    ("name", "changes", "doubted"),
    [
        ("consumer_history/moved", {}, ["group"]),
        ("consumer_history/lost_offset", {}, ["group"]),
        ("consumer_history/lost_offset", {"severity": "minor"}, []),
        ("consumer_history/skipped", {}, ["group"]),
        ("consumer_history/skipped", {"severity": "minor"}, []),
        ("consumer_history/skipped", {"certainty": "proven"}, []),
        ("consumer_history/stuck_group", {}, []),
        ("application_offsets/skipped_deleted_input", {}, ["group", "count", "pipeline"]),
        ("application_offsets/overtaken", {"severity": "info"}, ["group", "count"]),
        ("application_offsets/overtaken", {"certainty": "suspicion"}, []),
        ("application_offsets/overtaken", {"certainty": "proven"}, []),
        ("application_offsets/overtaken", {"status": "suppressed"}, []),
    ],
)
def test_a_likely_skip_is_one_doubt_unless_another_check_decides_it(name, changes, doubted):
    findings = [make_fault(name, **LIKELY | changes, partition=number) for number in (0, 1)]
    for kind, entry in DECLARATIONS.items():
        stored = DeclaredApplication.model_validate(entry).model_dump(mode="json")
        doubts = [(doubt.kind, doubt.group_id) for doubt in apply_doubt_rules(findings, [stored])]
        assert doubts == ([(DoubtKind.UNPROVEN_SKIP, "g")] if kind in doubted else [])
