"""Advice names the defects that may be behind a finding, and none that its brokers are proven to have fixed."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

import pipeline
from pipeline.gold.findings import complete_advice
from pipeline.gold.registry.pages import CLASSES, PAGES
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import Finding
from pipeline.replay.known_defects import (
    NEWEST_PATCHES,
    Component,
    Detection,
    advise_against_late_writes,
    advise_upgrade,
    get_defect,
    list_broker_defects,
    list_upgrades,
    plan_upgrade,
    read_defects,
    warn_of_version_2,
)
from pipeline.replay.log_coverage import ALWAYS
from pipeline.replay.version_bounds import (
    ALL_NEW,
    VersionEvidence,
    name_value_format,
    parse_version,
)
from pipeline.replay.version_times import ClusterVersions, VersionProof
from pipeline.silver.broker_versions import Proven, bound_at
from schemas.codes import TXN_TOPIC
from tests.support.texts import extract_commands

NOW = 1_795_000_000_000
STUCK = Finding(code="hanging_transaction", label="prepare_stuck", title="", explanation="")
UNKNOWN = bound_at(None, {})


def _since(ms: int, copy: int = 0) -> Proven:
    """All brokers of a copy are 4.0 from a time on."""
    proof = VersionProof(
        ALL_NEW, ms, ALWAYS, VersionEvidence(copy, TXN_TOPIC, 0, 0, name_value_format(1), 0, ms)
    )
    return bound_at(None, {copy: ClusterVersions((proof,))})


def _advice(proven: Proven, advice: str = "Restart.", **fields) -> str:
    return str(complete_advice(replace(STUCK, advice=Advice(advice), **fields), proven))


@pytest.mark.parametrize(
    ("issue", "affected", "free"),
    [
        (18723, "3.8.1 3.9 3.9.0 4.0 4.0.0", "3.9.1 3.9.2 4.0.1 4.1 4.1.0 4.3.1"),
        (13636, "2.4 2.8.1 3.0.0 3.1.0", "2.3.1 2.8.2 3.0.1 3.1.2 3.2"),
        (20322, "4.2 4.2.0", "4.1.2 4.2.1 4.3.0"),
        (20634, "4.2.0 4.3 4.3.0", "3.6.2 4.2.2 4.3.1 4.4"),
        (20734, "4.3.0 4.4.0", "4.2.1"),
        (17754, "3.9.1 4.3.1", "0.10.2"),
    ],
)
def test_a_defect_lasts_from_its_first_release_to_the_fix_of_each_branch(issue, affected, free):
    defect = get_defect(issue)
    releases = f"{affected} {free}".split()
    assert [name for name in releases if defect.affects(parse_version(name))] == affected.split()


@pytest.mark.parametrize("defect", read_defects().values(), ids=read_defects())
def test_an_entry_has_ordered_releases_and_real_classes(defect):
    releases = [parse_version(name) for name in (defect.introduced, *defect.fixed) if name]
    assert releases == sorted(set(releases))
    assert all(len(release) == 3 for release in releases)
    assert defect.audit_note if defect.audit is Detection.CANNOT_SEE else defect.classes
    for name in defect.classes:
        code, label = name.split("/")
        assert label in [finding_class.name for finding_class in CLASSES[code]]
        assert re.search(f"`{label}`.*{defect.id}.*{defect.fixed_in}", PAGES[code])


def test_a_transaction_that_is_stuck_under_old_brokers_may_have_met_any_of_them() -> None:
    advice = _advice(UNKNOWN)
    issues = [16352, 17877, 6052, 9749, 9777]
    assert list(map(int, re.findall(r"KAFKA-(\d+)", advice))) == [*issues, 20090, 20310, 20634]
    assert "4.0.2" in advice
    for defect in map(get_defect, issues):
        assert defect.fixed_in in advice
        assert defect.only_with in advice


def test_the_same_under_brokers_that_have_the_fixes_names_none() -> None:
    assert _advice(bound_at(parse_version("4.0.0"), {})) == "Restart."
    assert _advice(_since(NOW), last_timestamp_ms=NOW) == "Restart."
    assert "9777" not in _advice(bound_at(parse_version("3.9.1"), {}))
    assert "17877" in _advice(bound_at(parse_version("3.9.1"), {}))


def test_a_command_at_the_end_is_copied_without_them() -> None:
    command = "kafka-transactions.sh --bootstrap-server <host:port> describe --transactional-id a-1"
    stuck = replace(
        STUCK, advice=Advice(Step("Restart. ", command)), topic="t", transactional_id="a-1"
    )
    finding = replace(stuck, advice=complete_advice(stuck, UNKNOWN))
    assert "KAFKA-6052" in str(finding.advice).partition(f"{command}. ")[2]
    assert extract_commands(finding) == [command]


@pytest.mark.parametrize(("ms", "is_named"), [(NOW - 1, True), (NOW, False), (None, True)])
def test_an_upgrade_excludes_causes_only_for_later_findings(ms: int | None, is_named: bool) -> None:
    upgraded = _since(NOW)
    times = {} if ms is None else {"last_timestamp_ms": ms, "first_timestamp_ms": NOW - 9}
    assert ("KAFKA" in _advice(upgraded, **times)) == is_named
    assert "KAFKA" in _advice(_since(NOW, copy=1), **times)


@pytest.mark.parametrize(
    ("release", "fixes", "absent"),
    [
        ("3.9.0", {17507: "3.9.1", 17076: "3.9.2", 18723: "3.9.1"}, [16352, 19367, 20090, 19012]),
        ("4.0", {18723: "4.0.1", 20090: "4.3.0", 17754: None}, [17507, 17877, 20734]),
        ("4.3.1", {20734: None}, [20090, 20634]),
    ],
)
def test_a_release_lists_the_defects_of_its_brokers_with_the_nearest_fix(release, fixes, absent):
    listed = {defect["id"]: defect["fixed_in"] for defect in list_broker_defects(release)}
    assert {issue: listed[f"KAFKA-{issue}"] for issue in fixes} == fixes
    assert not listed.keys() & {f"KAFKA-{issue}" for issue in absent}


def _list_gains(upgrade) -> tuple[str, set[int]]:
    return upgrade.release, {int(defect.id.removeprefix("KAFKA-")) for defect in upgrade.gained}


@pytest.mark.parametrize(
    ("origin", "fix", "release", "gained"),
    [
        ("4.1.0", "4.3.0", "4.3.2", {20734}),
        ("4.1.0", "4.2.0", "4.2.2", set()),
        ("3.9", "4.0.0", "4.0.2", {20090, 20310, 20634}),
        ("3.5.2", "3.6.0", "3.6.2", {19690, 17801}),
        ("3.6.2", "3.9.1", "3.9.2", set()),
        ("4.3.0", "4.3.1", "4.3.2", set()),
        ("4.2.2", "9.0.1", "9.0.1", {20734}),
    ],
)
def test_an_upgrade_goes_to_the_newest_patch_and_gains_only_new_defects(
    origin, fix, release, gained
):
    assert _list_gains(plan_upgrade([origin], fix)) == (release, gained)


@pytest.mark.parametrize(
    ("issue", "at_least", "upgrades"),
    [
        (20090, None, {"4.3.2": {20734}}),
        (19367, None, {"4.0.2": set()}),
        (20634, None, {"4.2.2": {20090, 20310}, "4.3.2": set()}),
        (20634, "4.0", {"4.2.2": set(), "4.3.2": set()}),
        (18723, "4.0.0", {"4.0.2": set()}),
        (18943, None, {"3.9.2": {20685}}),
        (14294, None, {"3.4.1": {19012}}),
        (20734, None, {}),
    ],
)
def test_without_an_exact_release_each_affected_one_counts(issue, at_least, upgrades):
    found = list_upgrades(get_defect(issue), at_least=parse_version(at_least))
    assert dict(map(_list_gains, found)) == upgrades


def test_no_entry_names_a_release_beyond_the_newest_patches():
    newest = {version[:2]: version for version in map(parse_version, NEWEST_PATCHES)}
    for defect in read_defects().values():
        if defect.component is not Component.LIBRDKAFKA:
            assert all(fix <= newest[fix[:2]] for fix in map(parse_version, defect.fixed)), (
                defect.id
            )


def test_a_cited_fix_comes_with_its_upgrade():
    assert re.search("4.3.2.*KAFKA-20734", get_defect(20310).cite())


def test_advice_against_late_writes_names_the_defects_of_both_remedies():
    advice = advise_against_late_writes()
    assert all(word in advice for word in ("3.6.2", "KAFKA-15653", "KAFKA-20090", "KAFKA-20734"))


def _list_targets(text: str) -> list[tuple[int, ...]]:
    """The releases that a text sends users to. It names the first releases with a fix in a list without `or`."""
    return list(map(parse_version, re.findall(r"(?:choose|is|or|to) (\d\.\d+\.\d+)", text)))


@pytest.mark.parametrize("release", ["2.5", "3.6", "3.8", "3.9.1", "4.0", "4.1", "4.3", "4.4"])
def test_no_upgrade_leads_below_the_release_of_the_brokers(release):
    version = parse_version(release)
    advice = Advice(Step.for_release(_name_all_upgrades))
    assert min(_list_targets(str(advice))) < version
    fitted = complete_advice(replace(STUCK, advice=advice), UNKNOWN, version)
    assert min(_list_targets(str(fitted)), default=version) >= version


def _name_all_upgrades(version):
    texts = [advise_against_late_writes(version), warn_of_version_2(version)]
    for defect in read_defects().values():
        texts.append(defect.cite(at_least=version))
        if defect.component == "broker":
            texts.append(advise_upgrade(defect, at_least=version))
    return " ".join(texts)


def test_each_detector_gives_its_upgrades_the_version_of_the_brokers():
    without_version = re.compile(
        r"(\.cite|describe_fix|warn_of_version_2|advise_against_late_\w+)\(\)|advise_upgrade\((?!.*at_least)"
    )
    root = Path(pipeline.__file__).parent
    sources = [*root.glob("detect/**/*.py"), *root.glob("applications/**/*.py")]
    assert [path.name for path in sources if without_version.search(path.read_text())] == []


@pytest.mark.parametrize(
    ("release", "absent"), [("3.5", ""), ("3.6", "3.6.2"), ("3.8", "3.6.2 KAFKA-15653")]
)
def test_brokers_with_verification_only_have_its_setting_to_check(release, absent):
    advice = advise_against_late_writes(parse_version(release))
    assert "transaction.partition.verification.enable" in advice
    assert [word for word in ("3.6.2", "KAFKA-15653") if word not in advice] == absent.split()


def test_the_release_of_the_brokers_proves_nothing_about_a_client():
    streams_defect = get_defect(14294)
    fitted = streams_defect.cite(at_least=(4, 1))
    assert fitted == streams_defect.cite(with_upgrade=False)


def test_a_cause_from_before_an_upgrade_leads_to_no_older_release():
    advice = str(complete_advice(replace(STUCK, advice=Advice()), UNKNOWN, (4, 1)))
    assert "KAFKA-17877" in advice
    assert _list_targets(advice) == []
