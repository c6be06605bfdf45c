"""The line `Pipelines` agrees with the problems below it."""

from types import SimpleNamespace

from pipeline.report.applications.deliveries import DeliveryCount, describe_uncounted


def make_loss(count, status, certainty="proven"):
    return SimpleNamespace(
        code="delivery", label="lost", record_count=count, status=status, certainty=certainty
    )


def test_an_open_loss_is_counted_after_its_input_has_left_kafka():
    total = DeliveryCount("night", 0, {"arrived": 9, "lost": 1}, True, None)
    findings = [make_loss(1, "new"), make_loss(7, "resolved")]
    assert not describe_uncounted(total, findings)
    assert "4 lost" in describe_uncounted(total, [*findings, make_loss(4, "open")])
