"""A fetched copy that was changed afterwards gets advice that works."""

import pytest

from pipeline.model.errors import UsageError
from tests import builders, harness
from tests.doubts import list_doubts
from tests.fetch.served import Log, Served

pytestmark = pytest.mark.spark


@pytest.fixture
def served(tmp_path):
    cluster = Served({("orders", 0): Log().append(builders.batch())})
    cluster.fetch_into(tmp_path)
    return cluster


@pytest.mark.parametrize(("version", "words"), [("3", "copy format 3; upgrade"), ("", "damaged")])
def test_a_newer_or_garbled_manifest_is_named(served, tmp_path, version, words):
    manifest = tmp_path / "broker-1/copy.json"
    manifest.write_text(manifest.read_text().replace('"version": 2', f'"version": {version}'))
    with pytest.raises(UsageError, match=f"copy.json: .*{words}"):
        served.fetch_into(tmp_path)


def test_the_advice_for_a_garbled_segment_repairs_it(served, tmp_path):
    (segment,) = tmp_path.rglob("*.headers")
    content = segment.read_bytes()
    segment.write_bytes(content[::-1])
    served.fetch_into(tmp_path)  # It compares only sizes.
    assert "remove it from the copy" in " ".join(list_doubts(harness.read(tmp_path)))
    segment.unlink()
    served.fetch_into(tmp_path)
    assert segment.read_bytes() == content
