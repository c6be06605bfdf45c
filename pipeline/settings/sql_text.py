"""Checks the Spark SQL of a setting before Spark starts. No message quotes it, because it may hold a secret.

These checks only give an early and clear answer. What keeps a `query` from writing is that the audit runs it as a
subquery, where Spark's grammar allows no other statement.
"""

import re
from collections.abc import Iterator

_TEXT_OR_COMMENT = re.compile(
    r"""`[^`]*`|\br'[^']*'|\br"[^"]*"|'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|--(?:\\\n|[^\r\n])*|/\*""",
    re.DOTALL | re.IGNORECASE,
)
_COMMENT_EDGE = re.compile(r"/\*(?!\+)|\*/")
"""Comments can be nested, but a hint inside one opens no further level."""
_BEGINS_QUERY = re.compile(r"[\s(]*(select|with|from|table|values)\b")
_WRITES = re.compile(
    r";|\binsert\s+(into|overwrite)\b|\bmerge\s+into\b|\)\s*delete\s+from\b|\bupdate\s+\S+\s+set\b"
)
_RUNS_PROGRAM = re.compile(r"\b(reflect|try_reflect|java_method)\s*\(|\busing\s*''")
_VARIES = re.compile(
    r"\b(current_date|current_time|current_timestamp|localtimestamp)\b|\b(now|curdate|rand|randn|random|uuid)\s*\("
    r"|\bunix_timestamp\s*\(\s*\)"
)


def check_query(sql: str) -> str:
    """Returns a query without its final semicolon. Raises `ValueError` if it could change anything."""
    sql = sql.strip()
    uncommented = "".join(" " * len(part) if _is_comment(part) else part for part, _ in _split(sql))
    semicolon = uncommented.find(";", len(uncommented.rstrip("; \t\r\n")))
    if semicolon >= 0:
        sql = sql[:semicolon]
    code = _read_code(sql)
    if not _BEGINS_QUERY.match(code) or _WRITES.search(code):
        raise ValueError("the audit only reads, so this must be a single SELECT statement")
    return sql


def check_condition(sql: str) -> str:
    """Raises `ValueError` unless the condition gives the same answer now as when the application evaluated it."""
    if _VARIES.search(_read_code(sql)):
        raise ValueError(
            "the condition must depend only on the record, and not on the current time or on chance"
        )
    return sql.strip()


def _read_code(sql: str) -> str:
    """Returns the SQL in lower case, without its comments and the contents of its strings."""
    code = "".join(part if is_code else _blank_out(part) for part, is_code in _split(sql.lower()))
    if _RUNS_PROGRAM.search(code):
        raise ValueError("the audit only reads, so this cannot call a script or a Java method")
    return code


def _split(sql: str) -> Iterator[tuple[str, bool]]:
    """Yields all parts, each with whether it is code. The others are strings, quoted names and comments."""
    position = 0
    while match := _TEXT_OR_COMMENT.search(sql, position):
        yield sql[position : match.start()], True
        position = _find_comment_end(sql, match.end()) if match[0] == "/*" else match.end()
        yield sql[match.start() : position], False
    yield sql[position:], True


def _find_comment_end(sql: str, position: int) -> int:
    depth = 1
    for edge in _COMMENT_EDGE.finditer(sql, position):
        depth += 1 if edge[0] == "/*" else -1
        if not depth:
            return edge.end()
    raise ValueError("a comment begins with /* and is never closed")


def _is_comment(part: str) -> bool:
    return part.startswith(("--", "/*"))


def _blank_out(part: str) -> str:
    if part.startswith("`"):
        return " " + re.sub(r"\W", "_", part.strip("`"))
    return " " if _is_comment(part) else "''"
