"""`show --from` compares the offsets in Spark's errors with the logs."""

import pytest

from pipeline.answers.copy_tables import open_copies
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.answers.texts.spark_errors import find_job_offsets
from pipeline.storage.tables.run_tables import RunTables
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, summary
from tests.support.texts import has_facts

READER = "(GroupId: spark-kafka-source-1-executor, TopicPartition: orders-0)."
UNREAD = "Could not read records in offset [{}, 900) for topic partition orders-0"
LISTED = 'Current Committed Offsets: {KafkaV2[Subscribe[orders]]: {"orders":{"1":70,"0":140}}}'


@pytest.fixture(scope="module")
def copies(tmp_path_factory):
    rows = stored_output.tables()
    for replica in rows["replica"][:2]:
        replica |= {"log_start_offset": 330, "log_end_offset": 400}
    output = stored_output.write(tmp_path_factory.mktemp("output"), rows, summary())
    return open_copies(RunTables(output, RUN_ID), summary(), ())


@pytest.mark.parametrize(
    ("text", "kind", "numbers"),
    [
        (UNREAD.format(140), "below_start", (140, 330, 329)),
        (UNREAD.format(140).replace(" for", "\n  for"), "below_start", (140, 329)),
        (f"Cannot fetch offset 140 {READER}", "below_start", (140, 329)),
        (f"records in [140, 200] will be\n skipped {READER}", "below_start", (140, 200)),
        ("Starting offset for orders-0 was 7 but consumer reset to 330.", "below_start", (7,)),
        ("Added partition orders-0 starts from 330 instead of 0.", "below_start", (0, 329)),
        ("Partition orders-0 offset was changed from 500 to 350.", "beyond_end", (500, 350, 400)),
        ("Partition orders-0's offset was changed from 390 to 5, some", "beyond_end", (390, 5)),
        (UNREAD.format(330), "within_log", (330, 400)),
        (UNREAD.format(401), "beyond_copy", (401, 400)),
    ],
)
def test_the_answer_begins_with_the_offset_of_the_job(copies, text, kind, numbers):
    facts = [fact for answer in answer_text(copies, read_paste(text)) for fact in answer.facts]
    assert facts[0].kind == kind
    assert has_facts(facts[0].text, *numbers)
    assert "CLEAR" not in {fact.label for fact in facts}


def test_the_other_partitions_count_only_beside_a_loss():
    assert not find_job_offsets(read_paste(LISTED))
    offsets = find_job_offsets(read_paste(f"{UNREAD.format(140)}\n{LISTED}"))
    assert [offset[:4] for offset in offsets] == [
        ("orders", 0, 140, True),
        ("orders", 1, 70, False),
    ]


def test_offsets_that_were_not_copied_are_not_called_deleted(tmp_path):
    rows = stored_output.tables()
    for replica in rows["replica"]:
        replica |= {"deleted_below_offset": 100, "copied_from_offset": 330, "log_end_offset": 400}
    output = stored_output.write(tmp_path, rows, summary())
    copies = open_copies(RunTables(output, RUN_ID), summary(), ())
    facts = [
        fact
        for answer in answer_text(copies, read_paste(UNREAD.format(140)))
        for fact in answer.facts
    ]
    assert facts[0].kind == "before_copy"
