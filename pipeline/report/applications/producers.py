"""The inputs in the picture of a declared producer."""

from collections.abc import Mapping, Sequence
from typing import Any

from pipeline.report.applications.deliveries import Delivery
from pipeline.report.applications.view import Flow, Precision
from pipeline.settings.applications import read_stored_application


def list_sources(
    declarations: Sequence[Mapping[str, Any]], deliveries: Sequence[Delivery]
) -> list[Flow]:
    """Takes the stored declarations of one producer, and returns the source of each with its number of sends."""
    counts = {delivery.output: delivery.latest.send_count for delivery in deliveries}
    return [
        Flow(
            topic=entry.locations[0].name,
            is_input=True,
            partition_count=0,
            record_count=counts.get(entry.output_name),
            precision=Precision.EXACT,
            is_table=True,
            is_only_declared=True,
            is_sends=True,
        )
        for entry in map(read_stored_application, declarations)
    ]
