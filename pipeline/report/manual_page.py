"""Renders a page of the manual for a terminal."""

from __future__ import annotations

import io
import re
from textwrap import dedent
from typing import ClassVar

from rich.console import Console, ConsoleOptions, RenderResult
from rich.markdown import CodeBlock, Heading, Markdown, MarkdownElement, TableElement
from rich.padding import Padding
from rich.segment import Segment
from rich.text import Text

_CODE_IN_LIST = re.compile(r"^ +```.*?^ +```", re.MULTILINE | re.DOTALL)
"""Such a block is moved out of its list, in which its long lines would be cut off."""


class _Heading(Heading):
    """Is underlined with characters, which also shows in a file or a pager."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield Text(self.text.plain)
        yield Text(("=" if self.tag == "h1" else "-") * min(len(self.text), options.max_width))


class _Code(CodeBlock):
    """Is never wrapped, so that a command can be copied."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for line in self.text.plain.splitlines():
            yield Segment(f"    {line}\n")


class _Table(TableElement):
    """Has one paragraph for each row, because the manual's cells are too long for columns."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        titles = self.header.row.cells if self.header and self.header.row else []
        for number, row in enumerate(self.body.rows if self.body else []):
            if number:
                yield Text()
            for column, (title, cell) in enumerate(zip(titles, row.cells)):
                if cell.content:
                    label = f"{title.content.plain}: " if title.content else ""
                    yield Padding.indent(Text(label + cell.content.plain), 2 if column else 0)


class _Page(Markdown):
    elements: ClassVar[dict[str, type[MarkdownElement]]] = Markdown.elements | {
        "heading_open": _Heading,
        "fence": _Code,
        "table_open": _Table,
    }


def render_manual_page(markdown: str, width: int) -> str:
    """Returns plain text. A link is followed by its address, which `explain` also takes."""
    markdown = _CODE_IN_LIST.sub(lambda block: dedent(block[0]), markdown)
    text = io.StringIO()
    console = Console(file=text, width=width, color_system=None, force_jupyter=False)
    console.print(_Page(markdown, hyperlinks=False), crop=False)
    return "\n".join(map(str.rstrip, text.getvalue().splitlines())).strip("\n")
