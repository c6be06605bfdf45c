"""What a user of the fixture `kafka_audit` sees in pytest. A stored run stands in for the broker and the audit."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import kafka_transaction_audit as kta
from pipeline.model.installation import ROOT
from tests.support import stored_output

pytestmark = pytest.mark.slow

USERS_TESTS = """
import shutil, types, warnings
import pytest

@pytest.fixture(scope="module")
def audit(kafka_audit):
    from kafka_transaction_audit import runs, testing

    def execute(config, running):
        warnings.warn("of a library", DeprecationWarning)
        shutil.copytree(config.cluster.bootstrap_server.partition(":")[0], config.output, dirs_exist_ok=True)
        return types.SimpleNamespace(run_id="stored")

    runs.audit_job.execute, testing._wait_until_quiet = execute, lambda *_: None
    return kafka_audit

@pytest.fixture(scope="module")
def shared(audit):
    return audit("failed:1"), audit("unknown:1")

def test_forgets(audit):
    print(audit("failed:1", unique="invoices"))

def test_has_passed(audit, shared):
    audit("passed:1")

def test_looks(audit, shared):
    assert audit("failed:1").verdict == shared[0].verdict

def test_asserts(audit):
    audit("failed:1", command_config="client.properties").assert_passed()

def test_mistypes(audit):
    audit("failed:1", uniqe="invoices")
"""
RULE = "records.same_keys.orders:invoices"


def write_run(root, verdict):
    place = {"topic": "orders", "partition": 1, "offset": 7}
    evidence = ["1 key of orders is not in invoices", "not in invoices: orders-1@7"]
    summary = stored_output.summary(
        verdict=verdict,
        expectations=[{"name": RULE, "promise": "", "outcome": verdict, "evidence": evidence}],
        records={
            "comparisons": {RULE: {"missing": {"examples": [{"place": place, "other": None}]}}}
        },
    )
    folder = root / verdict / "runs" / "stored"
    folder.mkdir(parents=True)
    (folder / "summary.json").write_text(json.dumps(summary))
    (folder / "findings.jsonl").touch()


@pytest.fixture(scope="module")
def printed(tmp_path_factory):
    root = tmp_path_factory.mktemp("project")
    for verdict in ("passed", "failed", "unknown"):
        write_run(root, verdict)
    Path(root, "test_shop.py").write_text(USERS_TESTS)
    variables = {
        "PYTHONPATH": str(ROOT),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTEST_ADDOPTS": "",
    }
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-p",
        "kafka_transaction_audit.pytest_plugin",
        "--tb=short",
    ]
    done = subprocess.run(
        command, cwd=root, env=os.environ | variables, capture_output=True, text=True, check=False
    )
    return done.stdout


def test_only_results_that_nobody_looked_at_give_warnings(printed):
    assert "2 failed, 3 passed, 2 warnings" in printed
    warnings = printed.partition("warnings summary")[2]
    assert "test_shop.py:22: UncheckedAuditWarning" in warnings
    assert re.search("kafka_audit.*test_shop.py::test_forgets.*FAILED", warnings)
    assert re.search("kafka_audit.*test_shop.py::test_has_passed.*UNKNOWN", warnings)


def test_the_message_is_about_the_rule_and_its_records(printed):
    failure = printed.partition("_ test_asserts _")[2].partition("_ test_mistypes _")[0]
    lines = [line[1:].strip() for line in failure.splitlines() if line.startswith("E ")]
    assert lines[0] == "AssertionError: FAILED: 1 key of orders is not in invoices"
    assert lines[1].endswith(f" {RULE}")
    assert lines[2] == "- not in invoices: orders-1@7"
    assert "orders-1@7" in lines[3]
    command, note, report = lines[4:]
    assert "group.id" in note
    assert command.startswith(
        "kafka-console-consumer.sh --bootstrap-server failed:1 --consumer.config /"
    )
    assert " --topic orders --partition 1 --offset 7 --max-messages 1 " in command
    assert report.endswith("report.html")


def test_a_mistyped_keyword_is_named(printed):
    assert re.search("kafka_audit.*'uniqe'.*'unique'", printed)


@pytest.mark.parametrize(
    ("settings", "start"),
    [
        ({"gate.records.uniqe": "a"}, "gate.records.uniqe"),
        ({"gate.recods.unique": "a"}, "gate.recods"),
        ({"gate.records.unique": {"topc": "a"}}, "gate.records.unique.0"),
        ({"gate.severity": "grave"}, "gate.severity: "),
    ],
)
def test_a_mistake_in_a_call_is_blamed_on_no_file_or_option(settings, start, tmp_path):
    with pytest.raises(kta.UsageError, match=f"^[A-Za-z ]*{start}"):
        kta.audit(tmp_path, settings=settings)
