"""A fetched copy that was changed afterwards gets advice that works."""

import pytest

from pipeline.inputs.plan import build_plan
from pipeline.inputs.stripped import DAMAGED_COPY
from pipeline.model.errors import UsageError
from tests.fetch.served import Log, Served
from tests.support import builders, harness
from tests.support.doubts import list_doubts
from tests.support.texts import has_facts

pytestmark = pytest.mark.spark


@pytest.fixture
def served(tmp_path):
    cluster = Served({("orders", 0): Log().append(builders.batch())})
    cluster.fetch_into(tmp_path)
    return cluster


@pytest.mark.parametrize(("version", "is_newer"), [("3", True), ("", False)])
def test_a_newer_or_garbled_manifest_is_named(served, tmp_path, version, is_newer):
    manifest = tmp_path / "broker-1/copy.json"
    manifest.write_text(manifest.read_text().replace('"version": 2', f'"version": {version}'))
    with pytest.raises(UsageError, match=r"copy\.json") as raised:
        served.fetch_into(tmp_path)
    assert has_facts(str(raised.value), 3) == is_newer


@pytest.mark.parametrize(
    "damage",
    [lambda _: "", lambda text: text.replace('"end_offset": 1', f'"end_offset": {1 << 63}')],
    ids=["empty", "impossible offset"],
)
def test_the_audit_names_a_manifest_that_fetch_cannot_have_written(served, tmp_path, damage):
    manifest = tmp_path / "broker-1/copy.json"
    manifest.write_text(damage(manifest.read_text()))
    assert [file.name for file in build_plan([str(tmp_path)]).unread] == ["broker-1/copy.json"]


def test_the_advice_for_a_garbled_segment_repairs_it(served, tmp_path):
    (segment,) = tmp_path.rglob("*.headers")
    content = segment.read_bytes()
    segment.write_bytes(content[::-1])
    served.fetch_into(tmp_path)  # It compares only sizes.
    assert DAMAGED_COPY in " ".join(list_doubts(harness.read(tmp_path)))
    segment.unlink()
    served.fetch_into(tmp_path)
    assert segment.read_bytes() == content
