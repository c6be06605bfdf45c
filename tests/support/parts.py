"""The parts of `make test-full`. `python -m tests.support.parts` prints their names."""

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


if __name__ == "__main__":
    print(*PARTS)
