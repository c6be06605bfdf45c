"""Outbox tables in PostgreSQL, with a relay that can skip rows and one that cannot."""

from collections.abc import Sequence

from tests.lab.postgres import Postgres

_COLUMNS = (
    "position serial, id text, created_at timestamptz DEFAULT clock_timestamp(), "
    "is_sent boolean DEFAULT false"
)


class Outbox:
    """Its relay takes the rows that are not marked as sent, and marks them once they are acknowledged."""

    def __init__(self, server: Postgres, name: str) -> None:
        self.server = server
        self.name = name
        self._taken: list[str] = []
        server.execute(f"CREATE TABLE {name} ({_COLUMNS})")

    def format_insert(self, ids: Sequence[str]) -> str:
        return f"INSERT INTO {self.name} (id) SELECT unnest(ARRAY{list(ids)})"

    def take_ids(self) -> list[str]:
        """Returns those that the relay sends next."""
        query = f"SELECT id FROM {self.name} WHERE NOT is_sent ORDER BY position"
        ids = [own for own in self.server.execute(query).split() if own not in self._taken]
        self._taken += ids
        return ids

    def confirm(self) -> None:
        taken = f"ARRAY{self._taken}::text[]"
        self.server.execute(f"UPDATE {self.name} SET is_sent = true WHERE id = ANY({taken})")
        self._taken = []

    def export(self) -> str:
        return self.server.execute(f"COPY {self.name} TO STDOUT CSV HEADER") + "\n"


class PolledOutbox(Outbox):
    """Its relay remembers the last position. So it never sees a row with a lower one that is committed later."""

    position = 0

    def take_ids(self) -> list[str]:
        query = f"(SELECT * FROM {self.name} WHERE position > {self.position} ORDER BY position)"
        rows = self.server.read_rows(query)
        self.position = rows[-1]["position"]
        return [row["id"] for row in rows]

    def confirm(self) -> None:
        """It marks no rows."""
