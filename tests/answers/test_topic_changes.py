"""Two applications that share a transactional id can fence each other without aborting a transaction."""

import pytest

from pipeline.answers.copy_tables import open_copies
from pipeline.storage.tables.run_tables import RunTables
from schemas.codes import OFFSETS_TOPIC
from tests.report.answered import ask
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, summary

pytestmark = pytest.mark.slow
EPOCHS_PER_PRODUCER = 5


def _list_topic_facts(root, topics_of_each_producer):
    """Each producer of payments-1 writes its topics in turn, and each transaction has a new epoch."""
    rows = stored_output.tables()
    step, written = rows["coordinator"][0], rows["partition_history"][0]
    rows["partition_history"] = []
    for number, topics in enumerate(topics_of_each_producer):
        first_epoch = number * EPOCHS_PER_PRODUCER
        if number:
            restart = {"cause": "init_again", "offset": 10 + number, "producer_epoch": first_epoch}
            rows["coordinator"].append(step | restart)
        for epoch, topic in enumerate(topics, first_epoch):
            changes = {"topic": topic, "min_epoch": epoch, "max_epoch": epoch}
            offsets = {"first_offset": 2 * epoch, "last_offset": 2 * epoch}
            rows["partition_history"].append(written | changes | offsets)
    tables = RunTables(stored_output.write(root, rows, summary()), RUN_ID)
    result = ask(open_copies(tables, summary(), []), "payments-1")
    assert "Restarts" in [fact.label for fact in result.facts]
    return [fact.text for fact in result.facts if fact.label == "Topics"]


@pytest.mark.parametrize(
    "producers",
    [
        [["prod"], ["staging"], ["prod"]],
        [["old"], ["older"], ["prod", "prod"], ["staging"], ["prod"]],
        [["prod", OFFSETS_TOPIC], ["staging", OFFSETS_TOPIC], ["prod", OFFSETS_TOPIC]],
        [["prod"], ["staging"], ["prod"], []],
    ],
)
def test_topics_that_change_at_each_restart_are_named(tmp_path, producers):
    (text,) = _list_topic_facts(tmp_path, producers)
    assert "topics: prod; then staging; then prod." in text


@pytest.mark.parametrize(
    "producers",
    [
        [["orders"], ["orders"], ["orders"]],
        [["orders"], ["orders"], ["renamed"]],
        [["orders"], ["renamed"]],
        [["orders", "refunds"], ["refunds", "orders"], ["orders"]],
        [["prod"], ["staging"], ["prod"], ["prod"], ["prod"]],
    ],
)
def test_ordinary_restarts_get_no_such_line(tmp_path, producers):
    assert _list_topic_facts(tmp_path, producers) == []
