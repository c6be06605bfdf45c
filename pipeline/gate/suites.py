"""Declares what is expected of each layer and of the findings, as expectations of Great Expectations."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import NamedTuple

from pipeline.gate import library  # noqa: F401 - it prepares the next import

# isort: split
import great_expectations.expectations as gxe

from pipeline.gate import frames
from pipeline.gate.frames import Judged
from pipeline.gate.profile import Row, TablesProfile
from pipeline.gate.result import Outcome
from pipeline.model.text import format_span
from pipeline.settings.sections import Gate
from schemas.gold import STATUSES


class Expected(NamedTuple):
    """One expectation with its stable name.

    Attributes:
        promise: What is expected, in one sentence.
        tabulate: Builds the rows to judge.
        expectation: None if the settings do not ask for it.
        on_failure: The outcome if a row does not meet it.
        layers: The layers that it needs whole. If one has lost a table, its last result stays.
    """

    name: str
    promise: str
    tabulate: Callable[[TablesProfile, Judged], Iterable[Row]]
    expectation: gxe.Expectation | None
    on_failure: Outcome = "failed"
    layers: tuple[str, ...] = ()


def build_suites(gate: Gate) -> tuple[Expected, ...]:
    """Returns all expectations except those of `gate.records`."""
    return (*_build_column_suite(), *_build_count_suite(), *_build_policy_suite(gate))


def _expect_values(column: str, *values: int | str) -> gxe.Expectation:
    return gxe.ExpectColumnValuesToBeInSet(column=column, value_set=list(values))


def _build_column_suite() -> Iterator[Expected]:
    for layer in ("bronze", "silver", "gold"):
        tabulate_columns = partial(frames.tabulate_columns, layer)
        yield Expected(
            f"{layer}.schema",
            f"columns of {layer} tables are stored as they are declared",
            tabulate_columns,
            gxe.ExpectColumnPairValuesToBeEqual(column_A="stored", column_B="declared"),
            layers=(layer,),
        )
        yield Expected(
            f"{layer}.not_null",
            f"required columns of {layer} tables have no null values",
            tabulate_columns,
            _expect_values("nulls", 0),
            layers=(layer,),
        )
        yield Expected(
            f"{layer}.accepted_values",
            f"columns of {layer} tables that allow only certain values have no other values",
            tabulate_columns,
            _expect_values("outside", 0),
            layers=(layer,),
        )
        yield Expected(
            f"{layer}.keys",
            f"no two rows of a {layer} table have the same key",
            partial(frames.tabulate_keys, layer),
            _expect_values("duplicates", 0),
        )


def _build_count_suite() -> Iterator[Expected]:
    equal_counts = gxe.ExpectColumnPairValuesToBeEqual(column_A="found", column_B="expected")
    yield Expected(
        "bronze.row_counts",
        "each segment has the batches, records and markers that were decoded from it",
        frames.tabulate_bronze_counts,
        equal_counts,
        layers=("bronze", "silver"),
    )
    yield Expected(
        "bronze.bytes_accounted",
        "every byte of a segment belongs to a complete batch, or was skipped for a recorded reason",
        frames.tabulate_bytes,
        equal_counts,
        layers=("bronze",),
    )
    yield Expected(
        "bronze.offsets_contiguous",
        "the offsets of a segment are consecutive, except for the gaps that are reported",
        frames.tabulate_offsets,
        _expect_values("missing", 0),
        layers=("bronze", "silver"),
    )
    yield Expected(
        "silver.row_counts",
        "every record that was read is replayed once",
        frames.tabulate_silver_counts,
        equal_counts,
        layers=("bronze", "silver"),
    )
    yield Expected(
        "silver.delivery_counts",
        "each readable input record of a pipeline is in exactly one count",
        frames.tabulate_delivery_counts,
        equal_counts,
    )
    yield Expected(
        "gold.row_counts",
        "the table of findings holds all findings",
        frames.tabulate_gold_counts,
        equal_counts,
    )


def _build_policy_suite(gate: Gate) -> Iterator[Expected]:
    yield Expected(
        "gate.findings",
        "no finding reaches the severity and certainty that fail the run, unless it is suppressed",
        partial(frames.tabulate_findings, gate),
        _expect_values("effect", "passes", *STATUSES),
    )
    yield Expected(
        "gate.coverage",
        "the audit could check everything that it was asked to check",
        frames.tabulate_doubts,
        _expect_values("state", "judged"),
        on_failure="unknown",
    )
    limit_ms = gate.max_copy_age_ms
    is_fresh = gxe.ExpectColumnValuesToBeBetween(column="age_ms", min_value=0, max_value=limit_ms)
    yield Expected(
        "gate.freshness",
        f"the copy is not older than {'max_copy_age_ms' if limit_ms is None else format_span(limit_ms)}",
        partial(frames.tabulate_age, limit_ms or 0),
        None if limit_ms is None else is_fresh,
    )
