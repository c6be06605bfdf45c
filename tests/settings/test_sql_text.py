"""Comments and semicolons in a query are read as Spark reads them."""

import pytest

from pipeline.settings.sql_text import check_query


@pytest.mark.parametrize("ending", ["", ";", "; -- all rows; it's so", "; /* a /* b */ ; */\n;"])
@pytest.mark.parametrize(
    "query",
    ["SELECT * FROM t", "/* a /* b */ it's */ SELECT '; --'", "SELECT /*+ COALESCE(1) */ R'\\'"],
)
def test_only_the_end_of_the_statement_is_dropped(query, ending):
    assert check_query(query + ending) == query


@pytest.mark.parametrize(
    "query",
    [
        "/* /* */ SELECT */ DROP TABLE t",
        "SELECT 1; -- a\nDROP TABLE t",
        "SELECT 1 -- a\r, reflect('a', 'b')",
        "SELECT /* /*+ */ reflect('a', 'b') /* */",
    ],
)
def test_a_comment_hides_no_code(query):
    with pytest.raises(ValueError, match="only reads"):
        check_query(query)


def test_an_open_comment_is_named():
    with pytest.raises(ValueError, match=r"/\*"):
        check_query("SELECT 1 /* a /* b */")
