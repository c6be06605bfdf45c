"""A hook of mkdocs for links to the code. They work in a clone, but the site does not hold the code."""

import re

_LINK = re.compile(r"\[([^\]]+)\]\(\.\./\.\./((?:pipeline|schemas|jobs)/[^)]+)\)")


def on_page_markdown(markdown: str, **_: object) -> str:
    """Takes the text of a page, and returns it with the path of each linked source file in place of the link."""

    def name_path(link: re.Match[str]) -> str:
        text, path = link.groups()
        is_file_name = path.endswith(text.strip("`"))
        return f"`{path}`" if is_file_name else f"{text} (`{path}`)"

    return _LINK.sub(name_path, markdown)
