"""The parts of `make test-full`, and when each is needed."""

_TICKET = "defects/test_live_defects.py::test_the_findings_agree_with_a_new_run[kafka-"
PARTS = {
    "brokers": ("broker/",),
    "broker-failovers": ("broker/test_prepared.py", "broker/test_fetch_cluster.py::test_load"),
    "broker-advice": (
        "broker/test_blocked",
        "broker/test_cluster_advice.py",
        "broker/test_file_advice.py",
        "broker/test_fleet_hangs.py",
        "broker/test_follower_hangs.py",
        "broker/test_repair_guide.py",
        "broker/test_show.py",
    ),
    "spark-advice": ("broker/test_job_causes.py", "broker/test_spark_advice.py"),
    "broker-fetches": (
        "broker/test_fetch",
        "broker/test_hidden_names.py",
        "broker/test_permissions.py",
    ),
    "broker-clients": (
        "broker/test_connect.py",
        "broker/test_eos_example.py",
        "broker/test_services.py",
        "broker/test_streams.py",
    ),
    "broker-pipelines": (
        "broker/test_running_pipelines.py",
        "broker/test_table_recipes.py",
        "broker/test_working_shop.py",
    ),
    "broker-mirrors": ("broker/test_mirror_maker.py",),
    "broker-connectors": ("broker/test_connectors.py",),
    "broker-changes": (
        "broker/test_controllers.py",
        "broker/test_moves.py",
        "broker/test_network.py",
        "broker/test_rolling_upgrade.py",
        "broker/test_soak.py",
        "broker/test_tiered.py",
    ),
    "defects-old": tuple(f"{_TICKET}{start}" for start in (9, 13, 14, 15, 16)),
    "defects-17": (f"{_TICKET}17",),
    "defects-18-19": (f"{_TICKET}18", f"{_TICKET}19"),
    "defects-new": ("defects/",),
    "installations": ("e2e/",),
    "lowest-versions": ("e2e/test_lowest_versions.py",),
    "notebooks-airflow": ("notebooks/", "e2e/test_jupyterlab.py", "e2e/test_airflow.py"),
    "spark-releases": ("e2e/test_spark_releases.py",),
    "spark-sessions": (
        "e2e/test_spark_releases.py::test_a_running_session",
        "e2e/test_spark_releases.py::test_the_tested_spark_finds",
    ),
    "spark-clusters": ("e2e/test_cluster.py", "e2e/test_production.py", "e2e/test_yarn.py"),
    "separate-hosts": ("e2e/test_separate_hosts.py",),
    "lost-executors": ("e2e/test_disturbed_nights.py", "e2e/test_lost_executors.py"),
    "applications": ("applications/",),
    "deliveries": ("applications/by_id/pipelines/",),
    "company": ("applications/test_company.py",),
    "teams": ("team/",),
    "nights": ("nights/",),
    "night-histories": (
        "nights/test_history.py",
        "nights/test_kills.py",
        "nights/test_stable_counts.py",
    ),
    "night-series": ("nights/test_mishaps.py", "nights/test_series_audits.py"),
    "broker-nights": ("broker/test_nights.py", "nights/test_recorded_mishaps.py"),
    "operations": ("nights/test_operations.py",),
    "recordings": (
        "collect/",
        "detect/",
        "fetch/",
        "property/",
        "gold/registry/",
        "replicas/",
        "run/stages/",
    ),
    "laws": ("property/laws/test_laws_of_evidence.py",),
    "transforms": ("transforms/", "e2e/test_transforms.py"),
    "stores": ("bronze/inputs/", "publishing/", "storage/", "storage/tables/"),
    "store-nights": ("storage/test_two_nights.py",),
    "failures": ("fuzz/", "reliability/"),
    "broken-rules": ("reliability/test_canary.py",),
    "others": ("",),
}
"""How the ids of each part's tests begin after `tests/`. Split a part that needs more than 25 minutes on two cores."""

_FOR_ALL_TESTS = (".python-version", "tests/conftest.py")
_LAB = ("tests/lab/",)
_FORMATS = (*_LAB, "pipeline/wire/")
_FETCHES = (*_FORMATS, "pipeline/bronze/cluster/")
_RULES = (*_FORMATS, "pipeline/replay/", "pipeline/detect/")
_DEFECTS = (*_RULES, "tests/defects/scenarios/")
_DECLARATIONS = (*_LAB, "pipeline/applications/by_id/")
_LIBRARIES = ("constraints.txt",)
_INSTALLATION = (*_LIBRARIES, "setup.cfg", "setup.py", "spark-submit.sh", "jobs/set_up.py")
_SPARK = (*_LIBRARIES, "pipeline/spark/", "pipeline/spark_compat.py")
_EXECUTORS = (*_SPARK, "pipeline/storage/")
_STORES = (*_LIBRARIES, "pipeline/storage/", "pipeline/publishing/")
COVERED = {
    "brokers": (*_FETCHES, "pipeline/collect.py", "pipeline/repair/"),
    "broker-failovers": _FETCHES,
    "broker-advice": (*_RULES, "pipeline/answers/", "pipeline/repair/"),
    "spark-advice": (*_LAB, *_SPARK, "pipeline/applications/by_position/"),
    "broker-fetches": _FETCHES,
    "broker-clients": (*_LAB, "pipeline/applications/by_count/", "pipeline/applications/streams/"),
    "broker-pipelines": _DECLARATIONS,
    "broker-mirrors": (*_LAB, "pipeline/mirror/"),
    "broker-connectors": _DECLARATIONS,
    "broker-changes": (*_FETCHES, "pipeline/bronze/coverage/"),
    "broker-nights": (*_FETCHES, "pipeline/run/nights/"),
    "operations": (*_FETCHES, "pipeline/run/nights/"),
    "defects-old": _DEFECTS,
    "defects-17": _DEFECTS,
    "defects-18-19": _DEFECTS,
    "defects-new": _DEFECTS,
    "installations": _INSTALLATION,
    "lowest-versions": _INSTALLATION,
    "notebooks-airflow": (
        *_LIBRARIES,
        "notebooks/",
        "kafka_transaction_audit/",
        "pipeline/run/steps/",
    ),
    "spark-releases": _SPARK,
    "spark-sessions": _SPARK,
    "spark-clusters": _EXECUTORS,
    "separate-hosts": _EXECUTORS,
    "lost-executors": _EXECUTORS,
    "stores": _STORES,
    "store-nights": _STORES,
}
"""The parts about brokers and platforms, with the paths whose change makes each necessary. All others always are."""


def find_part(test_id: str) -> str:
    """Returns the part of a test that is marked `full`. The longest prefix that matches decides."""
    matches = {
        prefix: part
        for part, prefixes in PARTS.items()
        for prefix in prefixes
        if test_id.startswith(f"tests/{prefix}")
    }
    return matches[max(matches, key=len)]


def may_hold(part: str, module: str) -> bool:
    """Whether some tests of a module, such as `tests/broker/test_show.py`, can belong to a part."""
    is_divided = any(f"tests/{prefix}".startswith(f"{module}::") for prefix in PARTS[part])
    return is_divided or find_part(module) == part


def is_covered(part: str, path: str) -> bool:
    """Whether the change of a file makes a part necessary. A helper of tests counts for all parts of its folder."""
    if part not in COVERED or path.startswith((*COVERED[part], *_FOR_ALL_TESTS)):
        return True
    if not path.startswith("tests/"):
        return False
    if path.rpartition("/")[2].startswith("test_"):
        return may_hold(part, path)
    folders = tuple(f"tests/{prefix.partition('/')[0]}/" for prefix in PARTS[part])
    return path.startswith(folders)
