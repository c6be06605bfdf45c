"""Prints the results of a run that do not depend on the time of its fetch. Its arguments are the output and the run."""

import json
import sys

from pipeline.storage.tables.run_tables import RunTables
from schemas import gold, silver

FINDING = ("finding_id", "code", "class", "severity", "certainty", "topic", "partition")


def main(output: str, run_id: str) -> None:
    tables = RunTables(output, run_id)

    def read(table, *columns):
        return sorted(tables.read(table).select(columns).to_pylist(), key=repr)

    result = {
        "findings": read(gold.FINDING, *FINDING, "first_offset", "last_offset", "record_count"),
        "transaction_count": tables.read(silver.TRANSACTION).num_rows,
    }
    print(json.dumps(result))


if __name__ == "__main__":
    main(*sys.argv[1:])
