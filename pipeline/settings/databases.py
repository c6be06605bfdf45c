"""The setting `databases`: where the tables of declarations are, if they are not in Spark's own catalogs."""

import re
from typing import Annotated, Self

from pydantic import AfterValidator, model_validator

from pipeline.settings.validation import WithoutBlanks
from pipeline.settings.values import AS_LIST, FilePath, Text

_PASSWORD_IN_URL = re.compile(r"(?i)(password|pwd)\s*=|://[^/@]*:[^/@]*@|:[^:/@]+/[^/@]+@")


class Database(WithoutBlanks):
    """A database that Spark reads with JDBC. No output stores these settings.

    Attributes:
        name: the first part of the names of its tables. With `db`, a declaration can name `db.public.ledger`.
        url: its JDBC address, such as `jdbc:postgresql://localhost:5432/shop`. Name the primary, because the rows
            that a replica still lacks would look lost.
        user: the user, who needs only `SELECT`.
        password_variable: the environment variable that holds the password.
        driver: the class of its JDBC driver, such as `org.postgresql.Driver`.
        jar: the file that holds this class. Leave it out if Spark has the driver already.
    """

    name: Text
    url: Text
    user: Text | None = None
    password_variable: Text | None = None
    driver: Text
    jar: FilePath | None = None

    @model_validator(mode="after")
    def _check_values(self) -> Self:
        """A value may be a password in the wrong place, so no message quotes it."""
        if not re.fullmatch(r"[A-Za-z]\w*", self.name, re.ASCII) or self.name.lower() in (
            "spark_catalog",
            "delta",
        ):
            raise ValueError("name must be a word of your own, such as db")
        if not self.url.startswith("jdbc:"):
            raise ValueError("url must be a JDBC address, such as jdbc:postgresql://HOST:5432/NAME")
        if _PASSWORD_IN_URL.search(self.url):
            raise ValueError(
                "url holds a password. Put it into an environment variable, and name that in password_variable"
            )
        if not re.fullmatch(r"[A-Z_][A-Z0-9_]*", self.password_variable or "_"):
            raise ValueError(
                "password_variable must be the name of an environment variable in capitals, such as DB_PASSWORD, "
                "and not the password itself"
            )
        return self


def _refuse_repeats(databases: tuple[Database, ...]) -> tuple[Database, ...]:
    names = [database.name.lower() for database in databases]
    for name in names:
        if names.count(name) > 1:
            raise ValueError(f"the database {name} is named twice")
    return databases


Databases = Annotated[tuple[Database, ...], AS_LIST, AfterValidator(_refuse_repeats)]
