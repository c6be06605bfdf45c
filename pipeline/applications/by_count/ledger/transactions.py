"""Joins the inputs and the outputs of each transaction into `silver.transaction_ledger`."""

from pyspark.sql import DataFrame

from pipeline.applications.by_count.ledger.ranks import Ranking, parse_columns
from schemas.applications import InputReason, LedgerOutcome, Link, OutputReason
from schemas.codes import OFFSETS_TOPIC

_TRANSACTION = ["transaction_key", "producer_id", "copy"]
"""Spark sorts by the first column without reading the rows, so that is the one with the most values."""
_SHARED_COLUMNS = (
    *_TRANSACTION,
    "transactional_id",
    "producer_epoch",
    "outcome",
    "marker_ms",
    "marker_epoch",
    "record_count",
    "count_reason",
    "is_provisional",
)
INPUT_COLUMNS = (
    *_SHARED_COLUMNS,
    "group_id",
    "record_offset",
    "append_ms",
    "marker_offset",
    "retained_count",
    "deleted_offset_count",
    "is_transactional",
    "is_new_owner",
    "is_carried",
)
OUTPUT_COLUMNS = (*_SHARED_COLUMNS, "topic")
_OUTCOMES = Ranking(LedgerOutcome)
_INPUT = Ranking(InputReason)
_OUTPUT = Ranking(OutputReason)
_OF_ALL_PARTS = {
    "producer_epoch": "max",
    "marker_ms": "max",
    "marker_epoch": "max",
    "outcome_rank": "min",
    "is_provisional": "min",
}
"""These columns are aggregated over the commits of all groups and over the outputs."""
_OUTCOME_RANK = f"{_OUTCOMES.rank('outcome')} AS outcome_rank"


def derive_transaction_ledger(
    *, transaction_input: DataFrame, transaction_output: DataFrame
) -> DataFrame:
    """Returns a row for each transaction and group, or one without a group if the transaction has no commits."""
    joined = _sum_inputs(transaction_input).join(
        _sum_outputs(transaction_output), _TRANSACTION, "full"
    )
    merged = joined.selectExpr(
        "*",
        *(
            f"{'greatest' if function == 'max' else 'least'}(input_{name}, output_{name}) AS {name}"
            for name, function in _OF_ALL_PARTS.items()
        ),
        # Without the coordinator's list of partitions, nothing shows that a transaction had no offsets.
        f"""coalesce({_INPUT.rank_if("transaction_key < 0 AND group_id IS NULL", InputReason.COMMITS_MISSING)},
            offsets_rank) AS unread_rank""",
    )
    outcome = _OUTCOMES.name(
        f"least(outcome_rank, {_OUTCOMES.rank_if('true', LedgerOutcome.COMMITTED)})"
    )
    output_ranks = (
        "output_rank",
        _OUTPUT.rank_if(f"{outcome} = '{LedgerOutcome.UNDECIDED}'", OutputReason.UNDECIDED),
        _OUTPUT.rank_if("transaction_key IS NULL", OutputReason.NOT_LINKED),
        _OUTPUT.rank_if("transaction_key < 0", OutputReason.PARTITIONS_UNKNOWN),
    )
    counts = [
        "group_count",
        "range_count",
        "first_commit_count",
        "new_owner_count",
        "deleted_offset_count",
    ]
    explained = merged.fillna(
        0, [*counts, "consumed", "retained", "found_output_records"]
    ).selectExpr(
        "*",
        f"{outcome} AS outcome",
        f"{_INPUT.name('least(input_rank, unread_rank)')} AS input_reason",
        _OUTPUT.name(f"least({', '.join(output_ranks)})") + " AS output_reason",
    )
    return explained.selectExpr(
        "*",
        "if(group_id IS NULL, output_id, input_id) AS transactional_id",
        "if(transaction_key >= 0, transaction_key, NULL) AS transaction_offset",
        f"""CASE WHEN transaction_key >= 0 THEN '{Link.COORDINATOR}' WHEN transaction_key < 0 THEN '{Link.EPOCH}'
            ELSE '{Link.UNKNOWN}' END AS link""",
        "if(input_reason IS NULL, consumed, NULL) AS input_records",
        "if(lacks_retained OR unread_rank IS NOT NULL, NULL, retained) AS retained_input_records",
        "if(output_reason IS NULL, found_output_records, NULL) AS output_records",
        "input_reason IS NULL AND output_reason IS NULL AS is_exact",
    )


def _sum_inputs(commits: DataFrame) -> DataFrame:
    """Commits that are not linked to a transaction belong together if one marker ended them."""
    of_transaction = f"OVER (PARTITION BY {', '.join(_TRANSACTION)}, unlinked_marker)"
    sums = parse_columns(
        *(
            f"{function}({function}({name})) {of_transaction} AS input_{name}"
            for name, function in _OF_ALL_PARTS.items()
        ),
        f"int(count(*) {of_transaction}) AS group_count",
        "max(transactional_id) AS input_id",
        "min(record_offset) AS record_offset",
        "min(append_ms) AS append_ms",
        "count(*) AS range_count",
        f"count_if(count_reason = '{InputReason.FIRST_COMMIT}') AS first_commit_count",
        "count_if(is_new_owner) AS new_owner_count",
        "sum(deleted_offset_count) AS deleted_offset_count",
        "sum(record_count) AS consumed",
        "sum(retained_count) AS retained",
        "count(retained_count) < count(*) AS lacks_retained",
        f"min({_INPUT.rank('count_reason')}) AS input_rank",
    )
    return (
        commits.where("is_transactional AND is_carried IS NOT TRUE")
        .selectExpr(
            "*",
            _OUTCOME_RANK,
            "if(transaction_key IS NULL, marker_offset, NULL) AS unlinked_marker",
        )
        .repartition(*_TRANSACTION)  # One shuffle serves the aggregate, the window and the join.
        .groupBy(*_TRANSACTION, "unlinked_marker", "group_id")
        .agg(*sums)
    )


def _sum_outputs(outputs: DataFrame) -> DataFrame:
    """A row of `__consumer_offsets` says that some of the transaction's commits may not have been read."""
    is_offsets = f"topic = '{OFFSETS_TOPIC}'"
    is_cut = f"{is_offsets} AND count_reason = '{OutputReason.HISTORY_CUT}'"
    sums = parse_columns(
        *(f"{function}({name}) AS output_{name}" for name, function in _OF_ALL_PARTS.items()),
        "max(transactional_id) AS output_id",
        "sum(record_count) AS found_output_records",
        f"min(if({is_offsets}, NULL, {_OUTPUT.rank('count_reason')})) AS output_rank",
        f"""min(coalesce({_INPUT.rank_if(is_cut, InputReason.COMMITS_COMPACTED)},
            {_INPUT.rank_if(is_offsets, InputReason.COMMITS_MISSING)})) AS offsets_rank""",
    )
    return (
        outputs.where("transaction_key IS NOT NULL")
        .selectExpr("*", _OUTCOME_RANK)
        # Nearly every row of a file has its own key, so combining them first gains nothing.
        .repartition(*_TRANSACTION)
        .groupBy(*_TRANSACTION)
        .agg(*sums)
    )
