"""Each page that a message names exists, and the user of an installed package can open it."""

import ast
import re

import pytest

from jobs import cli
from pipeline.model.installation import DOCS, ROOT
from pipeline.model.manual import find_page
from pipeline.report.manual_page import render_manual_page

FOLDERS = ("jobs", "pipeline", "kafka_transaction_audit")
RELEASED_ADDRESSES = """
    cluster copy-format declared-applications fetch privacy records sql steps streams-state tables
    concepts/clocks concepts/privacy concepts/proofs
    guides/abort guides/ci guides/cluster guides/declared-applications guides/extending guides/fetch guides/lake-tables
    guides/mirror guides/offset-race guides/publish guides/records guides/repair guides/running-pipelines guides/sql
    guides/steps guides/storage guides/streams-state
    reference/answers reference/application-checks reference/copy-format reference/dataframes reference/operations
    reference/permissions reference/pipeline-tables reference/silver-tables
"""


def list_sources(pattern):
    return [file for folder in FOLDERS for file in sorted((ROOT / folder).rglob(pattern))]


def list_texts(file):
    """Returns the strings of a module that are no docstrings."""
    nodes = list(ast.walk(ast.parse(file.read_text(encoding="utf-8"))))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    constants = (node for node in nodes if isinstance(node, ast.Constant))
    return [str(node.value) for node in constants if node not in docstrings]


def test_no_message_names_a_page_by_its_path_alone():
    texts = [(file.name, text) for file in list_sources("*.py") for text in list_texts(file)]
    texts += [(file.name, " ".join(file.read_text().split())) for file in list_sources("*.yaml")]
    by_path = re.compile(r"(?<!explain )docs/[\w/-]+\.md")
    assert [(name, page) for name, text in texts for page in by_path.findall(text)] == []


def test_each_cited_page_exists():
    cited = re.compile(r"(?:cite_page\(.|explain docs/)([\w/-]+\.md)")
    sources = "\n".join(file.read_text() for file in list_sources("*.py") + list_sources("*.yaml"))
    addresses = set(cited.findall(sources))
    assert "guides/repair.md" in addresses
    assert [address for address in addresses if not (DOCS / address).is_file()] == []


def test_the_addresses_that_releases_have_printed_lead_to_a_page():
    assert [name for name in RELEASED_ADDRESSES.split() if not find_page(f"docs/{name}.md")] == []


@pytest.mark.parametrize("address", ["docs/guides/abort.md", "../guides/abort.md#x", "abort.md"])
def test_explain_prints_a_page(address, capsys):
    assert cli.run(["explain", address]) == 0
    title = (DOCS / "guides/abort.md").read_text().splitlines()[0].removeprefix("# ")
    assert capsys.readouterr().out.startswith(f"{title}\n===")


def test_explain_prints_only_the_section_that_a_link_names(capsys):
    assert cli.run(["explain", "../reference/commands.md#explain"]) == 0
    printed = capsys.readouterr().out
    assert re.findall(r"^(.+)\n[-=]+$", printed, re.MULTILINE) == ["explain"]
    assert "explain docs/guides/abort.md" in printed  # It follows comments that look like headings.


def test_a_page_keeps_the_marks_of_code():
    markdown = "Set `by`.\n\n| Name |\n|---|\n| `where` |"
    assert re.findall("`(.*?)`", render_manual_page(markdown, 80)) == ["by", "where"]


@pytest.mark.parametrize(
    ("name", "command"),
    [("595e46fca92b", "show 595e46fca92b"), ("publish", "explain docs/guides/publish.md")],
)
def test_explain_names_the_command_for_a_finding_or_a_guide(name, command, capsys):
    assert cli.run(["explain", name]) == 2
    assert command in " ".join(capsys.readouterr().err.split())


@pytest.mark.slow
def test_each_page_fits_the_terminal_and_keeps_its_commands_whole():
    for file in DOCS.rglob("*.md"):
        markdown = file.read_text(encoding="utf-8")
        lines = render_manual_page(markdown, 80).splitlines()
        blocks = re.findall(r"^ *```\w*\n(.*?)^ *```", markdown, re.MULTILINE | re.DOTALL)
        code = {line.strip() for block in blocks for line in block.splitlines()}
        assert code - {""} <= set(map(str.strip, lines)), file
        assert {line.strip() for line in lines if len(line) > 80} <= code, file


def test_explain_prints_an_example_that_a_guide_links_to(capsys):
    assert cli.run(["explain", "../examples/four-faults/four_faults.py"]) == 0
    assert "read_logs" in capsys.readouterr().out


@pytest.mark.parametrize("address", ["docs/guides/abrt.md", "docs/../CHANGELOG.md", "mirror.md"])
def test_explain_refuses_what_is_not_one_page_of_the_manual(address, capsys):
    assert cli.run(["explain", address]) == 2
    assert "docs/index.md" in capsys.readouterr().err
