"""What `pipeline/audit.py` and the walkthrough say about the tables holds for a real audit of the sample."""

import re
from collections import defaultdict
from fnmatch import filter as select_matching
from pathlib import Path
from threading import Lock

import pytest

from pipeline import audit, catalog
from pipeline.model.installation import ROOT, SAMPLES
from pipeline.settings import config
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import TABLES, bronze
from schemas.history import HISTORY_PART
from tests.spark.audits import run_audit

NAMES = {table.name for table in (*TABLES, *bronze.TABLES, bronze.ENTRY, HISTORY_PART)}
STAGE = re.compile(
    r"# reads: (?P<reads>.*)\n"
    r" *# writes: (?P<writes>.*(?:\n *#     .*)*)\n"
    r"(?: *#.*\n)*"
    r".*?(?:submit\()?(?P<stage>\w+)(?:\((?:run|step)\b|, run\))"
)


def list_tables(comment):
    """Returns the tables of a comment. Its prose has spaces, and so names no table."""
    if comment.startswith("any table"):
        return NAMES
    patterns = [word for word in re.split(r",[\s#]+", comment) if " " not in word]
    matches = [select_matching(NAMES, pattern) for pattern in patterns]
    assert all(matches), comment
    return set().union(*matches)


STAGES = {
    match["stage"]: (list_tables(match["reads"]), list_tables(match["writes"]))
    for match in STAGE.finditer(Path(audit.__file__).read_text())
}


def test_each_stage_has_its_comment():
    imported = {
        name
        for name, value in vars(audit).items()
        if getattr(value, "__module__", "").startswith("pipeline.run.stages.")
    }
    assert STAGES.keys() == imported | {"finish_run"}


@pytest.fixture(scope="module")
def watched(spark, tmp_path_factory):
    """The output of the sample, and the tables that each stage has read and written."""
    output = tmp_path_factory.mktemp("flow")
    monkeypatch = pytest.MonkeyPatch()
    read, written = defaultdict(set), defaultdict(set)
    running = []
    one_at_a_time = Lock()

    def watch_stage(name, stage):
        def run_alone(*arguments):
            with one_at_a_time:
                running.append(name)
                try:
                    return stage(*arguments)
                finally:
                    running.pop()

        monkeypatch.setattr(audit, name, run_alone)

    def watch_table(owner, name, tables):
        function = getattr(owner, name)

        def note(first, table, *others):
            for stage in running:
                tables[stage].add(table.name)
            return function(first, table, *others)

        monkeypatch.setattr(owner, name, note)

    for name in STAGES:
        watch_stage(name, getattr(audit, name))
    watch_table(RunTables, "require", read)
    watch_table(stored, "commit_files", written)

    declared = config.load(str(ROOT / "docs/examples/outbox/audit.yaml"), {}).applications
    try:
        run_audit(spark, SAMPLES["shop"], output, incremental=True, applications=declared)
    finally:
        monkeypatch.undo()
    return output, read, written


@pytest.mark.slow
def test_the_comments_are_true(watched):
    _, read, written = watched
    assert "txn_state" in read["replay_coordinators"]
    unnamed = {name: read[name] - reads - writes for name, (reads, writes) in STAGES.items()}
    assert {name: tables for name, tables in unnamed.items() if tables} == {}
    assert written == {name: writes for name, (_, writes) in STAGES.items() if writes}


@pytest.mark.slow
def test_the_walkthrough_shows_the_real_rows(spark, watched):
    catalog.open_tables(spark, str(watched[0]))
    page = (ROOT / "docs/concepts/walkthrough.md").read_text(encoding="utf-8")
    examples = re.findall(r"```sql\n([^`]*)```\n\n((?:\|.*\n)+)", page)
    assert len(examples) == page.count("```sql") > 0
    for query, table in examples:
        header, _, *shown = (line.strip("| ").split(" | ") for line in table.splitlines())
        rows = spark.sql(query)
        assert rows.columns == header
        texts = rows.selectExpr(*(f"ifnull(string({name}), 'null')" for name in header))
        assert list(map(list, texts.collect())) == shown, query
