"""`explain`, `show` and the reports answer from the list of known defects."""

import re

import pytest

from jobs import explain
from pipeline.answers.errors.client_errors import find_errors
from pipeline.answers.errors.defects import describe_detection, find_logged, find_named
from pipeline.answers.errors.symptoms import find_symptom
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.pasted_answers import answer_errors
from pipeline.model.errors import UsageError
from pipeline.replay.known_defects import get_defect, list_broker_defects, read_defects
from pipeline.report.markdown import render_markdown
from tests.report.answered import list_codes
from tests.report.rendered import render_page, render_screen
from tests.support import stored_output

DEFECT_LINES = {
    "librdkafka-3928": "Producer fenced by newer instance: Failed to acquire transactional PID from broker b/1",
    "librdkafka-empty-commit": "TXNCOMMIT|rdkafka#producer-1| No partitions registered: not sending EndTxn",
    "KAFKA-17507": "Trying to complete a transactional offset commit for producerId 12 and groupId billing even "
    "though the offset commit record itself hasn't been appended to the log.",
    "KAFKA-20322": "Received request for api with key 27 (WriteTxnMarkers) and unsupported version 2",
    "KAFKA-20634": "[GroupCoordinator id=1] Execution of HighWatermarkUpdate failed due to an error.",
    "KAFKA-20734": "Couldn't find leader endpoint for partitions Set(orders-1) while trying to send transaction "
    "markers for pay-1, these partitions are likely deleted already and hence can be skipped",
}
ERROR_LINES = {
    "Unexpected error in a commit or abort": "KafkaException: Unhandled error in EndTxnResponse: The server "
    "experienced an unexpected error when processing the request.",
    "Flink: transaction close to its timeout": "Transaction x has been open for 61000 ms. This is close to or even "
    "exceeding the transaction timeout of 60000 ms.",
    "OutOfOrderSequenceException": "ProduceRequest for a [1] with 1 message(s) failed due to skipped sequence numbers",
}


def test_a_line_that_two_defects_cause_leads_to_both():
    line = "IllegalStateException: Cannot fence producer with epoch\n  equal to Short.MaxValue since this"
    assert [defect.id for defect in find_logged(read_paste(line))] == ["KAFKA-20090", "KAFKA-19367"]


def test_each_ticket_is_explained_with_its_fixes_and_classes(capsys):
    for defect in read_defects().values():
        assert explain.run(defect.id) == 0
        printed = capsys.readouterr().out
        assert all(word in printed for word in (defect.id, *defect.fixed, *defect.classes))


@pytest.mark.parametrize(
    "text", ["kafka-14053", "14053", "KAFKA-12671", "Is this browse/KAFKA-14053?"]
)
def test_a_ticket_has_several_spellings(text):
    assert find_named(read_paste(text)) == [get_defect(14053)]


def test_other_numbers_are_no_known_defect():
    assert find_named(read_paste("connected to kafka-9144 at offset 17507")) == []
    with pytest.raises(UsageError, match="KAFKA-175070"):
        explain.run("kafka-175070")


@pytest.mark.parametrize(("name", "line"), DEFECT_LINES.items())
def test_a_line_of_a_broker_leads_to_its_defect(capsys, name, line):
    assert [defect.id for defect in find_logged(read_paste(line))] == [name]
    assert "known_defect" in list_codes(*answer_errors(read_paste(line)))
    assert explain.run(line) == 0
    assert name in capsys.readouterr().out


@pytest.mark.parametrize(("name", "line"), ERROR_LINES.items())
def test_a_line_of_a_client_leads_to_its_error(name, line):
    assert [error.names[0] for error in find_errors(read_paste(line))] == [name]


@pytest.mark.parametrize(
    "text",
    [
        "__consumer_offsets is huge",
        "__consumer_offsets-12 keeps growing",
        "our changelog is not compacted",
    ],
)
def test_a_large_internal_topic_is_a_symptom(text):
    assert find_symptom(text).name == "compacted topic grows"


def test_a_result_without_a_recording_is_called_untested():
    assert "not tested" in describe_detection(get_defect(17507)._replace(reproduced=None))


def test_all_reports_list_the_defects_only_if_the_release_is_given(tmp_path):
    plain = stored_output.summary()
    output = stored_output.write(tmp_path, stored_output.tables(), plain)
    with_release = plain | {"kafka_version": "3.9.0", "known_defects": list_broker_defects("3.9.0")}
    for run in (plain, with_release):
        for text in (
            render_screen(run, with_details=True),
            render_markdown(run, [], 10, output),
            render_page(run, [], output),
        ):
            assert ("KAFKA-17076" in text) == ("3.9.2" in text) == (run is with_release)


def test_no_report_names_a_release_without_the_defects_that_it_adds(tmp_path):
    run = stored_output.summary()
    output = stored_output.write(tmp_path, stored_output.tables(), run)
    run |= {"kafka_version": "4.1.0", "known_defects": list_broker_defects("4.1.0")}
    for text in (
        render_screen(run, with_details=True),
        render_markdown(run, [], 10, output),
        render_page(run, [], output),
    ):
        assert all(word in text for word in ("4.2.2", "4.3.2", "KAFKA-20734"))
        assert not any(release in text for release in ("4.2.0", "4.3.0"))
    assert re.findall(r"\d\.\d\.\d", render_screen(run)) == ["4.1.0"]


@pytest.mark.parametrize(
    "text", ["KAFKA-20310", ERROR_LINES["Unexpected error in a commit or abort"]]
)
def test_explain_names_the_defect_that_a_fix_brings(capsys, text):
    assert explain.run(text) == 0
    assert "KAFKA-20734" in capsys.readouterr().out


def test_a_record_that_is_too_large_may_be_missing_from_a_committed_transaction(capsys):
    assert explain.run("RecordTooLargeException") == 0
    assert "KAFKA-9279, fixed in 3.2.0" in " ".join(capsys.readouterr().out.split())
