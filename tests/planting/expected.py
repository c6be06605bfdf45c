"""What an audit has to report for a planted fault."""

from typing import NamedTuple


class Planted(NamedTuple):
    """One finding `must` have these fields, where a list means any of its values. Those in `may` are allowed too."""

    must: dict
    may: list[dict]


def expect(name, *allowed, **fields):
    """Names are `code` or `code/class`. The required finding may name several classes, as in `code/this|that`."""
    code, label = name.split("/")
    must = {"code": code, "class": label.split("|") if "|" in label else label, **fields}
    others = ("lso_pinned", "slow_transaction", *allowed)
    return Planted(must, [dict(zip(("code", "class"), other.split("/"))) for other in others])
