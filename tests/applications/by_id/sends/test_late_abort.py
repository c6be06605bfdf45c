"""KAFKA-17754: the logs alone only suggest that a transaction was split. The client's record proves the loss."""

import csv
from shutil import unpack_archive

import pytest

import kafka_transaction_audit as kta
from pipeline.model.verdict import Verdict
from tests.defects.record import RECORDINGS, read_truth, record
from tests.defects.transfers import CREDITS, DEBITS, OK

pytestmark = pytest.mark.slow
DEFECT = "kafka-17754"
COLUMNS = ("topic", "partition", "offset", "outcome")


@pytest.fixture(
    params=["stored", pytest.param("new", marks=[pytest.mark.full, pytest.mark.broker])]
)
def recording(request, side, tmp_path):
    if request.param == "stored":
        return RECORDINGS / DEFECT
    record(DEFECT, side, tmp_path / "run", tmp_path / "recording")
    return tmp_path / "recording"


def audit_with_answers(spark, archive, sends, folder):
    """The file holds only what the client was told."""
    unpack_archive(archive, folder)
    with (folder / "sends.csv").open("w", newline="") as file:
        rows = csv.writer(file)
        rows.writerow(["id", *COLUMNS])
        for send in sends:
            outcome = "acknowledged" if send.get("commit") == OK else "failed"
            rows.writerow([send["value"], send["topic"], 0, send["offset"], outcome])
    producer = {
        "producer": "payer",
        "sent": {"file": str(folder / "sends.csv"), **{name: name for name in COLUMNS}},
        "outputs": [DEBITS, CREDITS],
        "by": {"input": "id", "output": "value"},
    }
    settings = {"applications": [producer]}
    return kta.audit(folder / "logs", output=folder / "output", settings=settings, spark=spark)


@pytest.mark.parametrize("side", ["affected"])
def test_the_committed_debit_is_proven_lost(spark, recording, side, tmp_path):
    sends = read_truth(recording, side)["records"]
    (withheld,) = (
        send for send in sends if send.get("commit") == OK and not send["times_received"]
    )

    run = audit_with_answers(spark, recording / f"{side}.tar.gz", sends, tmp_path)

    assert run.verdict == Verdict.FAILED
    (finding,) = run.findings.query("code == 'delivery'").to_dict("records")
    assert (finding["class"], finding["certainty"]) == ("lost", "proven")
    missing = run.table("silver.missing_send")[["topic", "offset", "cause"]]
    assert missing.to_numpy().tolist() == [[DEBITS, withheld["offset"], "aborted"]]
    lost = run.affected_records(finding["finding_id"]).collect()
    assert [row.id for row in lost] == [withheld["value"]]


@pytest.mark.full
@pytest.mark.parametrize("side", ["fixed"])
def test_the_same_steps_pass_on_the_fixed_release(spark, recording, side, tmp_path):
    sends = read_truth(recording, side)["records"]

    run = audit_with_answers(spark, recording / f"{side}.tar.gz", sends, tmp_path)

    run.assert_passed()
    assert list(run.deliveries["arrived"]) == [sum(send["times_received"] for send in sends)]
