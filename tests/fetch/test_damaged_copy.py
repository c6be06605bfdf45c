"""A fetched copy that was changed afterwards gets advice that works."""

from unittest import mock

import pytest

from pipeline.bronze.cluster.fetch import log as fetch_log
from pipeline.bronze.ingest.read_file import DAMAGED_FETCH
from pipeline.bronze.inputs.plan import build_plan
from pipeline.bronze.inputs.stripped import DAMAGED_COPY
from pipeline.model.errors import UsageError
from tests.fetch.served import Log, Served
from tests.support import builders, harness
from tests.support.doubts import list_doubts
from tests.support.shared_fixtures import shared_fixture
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


def flip_last_byte(data):
    return data[:-1] + bytes([data[-1] ^ 1])


@shared_fixture
def damaged_copy(root, has_payloads):
    """Two attempts of a task have stored a batch twice, as earlier releases allowed."""
    log = Log()
    served = Served({("orders", 0): log})
    join = fetch_log.join_segments

    def join_twice(contents, **options):
        stored, new = contents
        return join([stored, new, new], **options).content, 2

    with mock.patch.object(fetch_log, "join_segments", join_twice):
        for offset in range(2):
            log.append(builders.batch(offset, 1))
            served.fetch_into(root, cluster__payloads=has_payloads)
    return harness.find_faults(root), list_doubts(harness.read(root))


@pytest.mark.slow
@pytest.mark.parametrize("has_payloads", [False, True])
def test_damage_of_the_copy_is_not_blamed_on_the_broker(damaged_copy):
    faults, doubts = damaged_copy
    assert faults == []
    assert DAMAGED_FETCH in " ".join(doubts)


@shared_fixture
def faults_of_broker(root, has_payloads):
    middles = {"flipped": flip_last_byte(builders.batch(2, 2)), "repeated": builders.batch(1, 3)}
    logs = {
        (topic, 0): Log().append(builders.batch(0, 2) + middle + builders.batch(4, 2))
        for topic, middle in middles.items()
    }
    Served(logs).fetch_into(root, cluster__payloads=has_payloads)
    return harness.find_faults(root)


@pytest.mark.slow
@pytest.mark.parametrize("has_payloads", [False, True])
def test_damage_that_the_broker_has_sent_is_a_finding(faults_of_broker):
    found = {(row["topic"], row["class"]) for row in faults_of_broker}
    assert found == {("flipped", "crc"), ("repeated", "unreadable")}
