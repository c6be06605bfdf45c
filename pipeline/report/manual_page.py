"""Renders a page of the manual for a terminal."""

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
_NOT_IN_ANCHOR = re.compile(r"[^\w -]")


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


def select_section(markdown: str, anchor: str) -> str:
    """Returns the section that a link names after its `#`, or the whole page if it has no such section."""
    lines = markdown.splitlines()
    headings = [
        (token.map[0], token.tag)
        for token in Markdown(markdown).parsed
        if token.type == "heading_open" and token.map
    ]
    for start, tag in headings:
        if "-".join(_NOT_IN_ANCHOR.sub("", lines[start]).lower().split()) == anchor:
            ends = (line for line, other in headings if line > start and other <= tag)
            return "\n".join(lines[start : next(ends, None)])
    return markdown


def render_manual_page(markdown: str, width: int) -> str:
    """Returns plain text. A link is followed by its address, which `explain` also takes."""
    markdown = _CODE_IN_LIST.sub(lambda block: dedent(block[0]), markdown)
    page = _Page(markdown, hyperlinks=False)
    for block in page.parsed:
        for token in block.children or []:
            if token.type == "code_inline":
                # Without its marks, a setting such as `by` would read as a word of the sentence.
                token.content = f"`{token.content}`"
    text = io.StringIO()
    console = Console(file=text, width=width, color_system=None, force_jupyter=False)
    console.print(page, crop=False)
    return "\n".join(map(str.rstrip, text.getvalue().splitlines())).strip("\n")
