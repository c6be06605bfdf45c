"""Parts of YAML that few settings files use."""

import pytest

from pipeline.model.errors import ConfigError
from pipeline.settings import config, suppressions


@pytest.fixture
def write(tmp_path):
    def write_file(text):
        (tmp_path / "a.yaml").write_text(text)
        return str(tmp_path / "a.yaml")

    return write_file


@pytest.mark.parametrize(
    "line",
    ["keep_runs: !!bool true", "deep: !!bool x", "now_ms: !!timestamp x", "run_id: !!binary YQ=="],
)
def test_a_tag_does_not_bypass_the_type_of_a_setting(write, line):
    with pytest.raises(ConfigError, match=r"a\.yaml:1: "):
        config.load(write(line), {})


def test_a_fitting_tag_is_accepted(write):
    assert config.load(write("keep_runs: !!int 3"), {}).keep_runs == 3


def test_a_document_with_only_comments_is_empty(write):
    file = write("---\n# keep_runs: 3\n")
    assert (config.load(file, {}), suppressions.load(file)) == (config.Config(), ())


def test_an_entry_outside_the_list_of_suppressions_gets_a_hint(write):
    with pytest.raises(ConfigError, match="'suppressions'"):
        suppressions.load(write("code: lso_pinned"))


@pytest.mark.parametrize(
    ("content", "part"),
    [
        (b"applications: [] # none\n\n  - group: a", "[]"),
        (b"applications: []\n- group: a", "[]"),
        (b"---\nredact: true", "---"),
        (b"run_id: a\x07", "U+0007"),
        (b"# \xe9", "UTF-8"),
        (b"run_id: 'a\nredact: true\n", ""),
        (b"redact\nkeep_runs: 1", ""),
        (b"~: 1", ""),
        (b"run_id: {{ id }}", "{{"),
        (b'run_id: "\\UFFFFFFFF"', ""),
        pytest.param(b"inputs: " + b"[" * 2000, "", id="nested"),
    ],
)
def test_a_syntax_error_names_the_line_to_change(tmp_path, content, part):
    (tmp_path / "a.yaml").write_bytes(b"deep: true\n" + content)
    with pytest.raises(ConfigError, match=r"a\.yaml:2: ") as raised:
        config.load(str(tmp_path / "a.yaml"), {})
    assert part in str(raised.value)


def test_a_file_that_powershell_wrote_is_read(tmp_path):
    (tmp_path / "a.yaml").write_text("keep_runs: 3\r\n", encoding="utf-16")
    assert config.load(str(tmp_path / "a.yaml"), {}).keep_runs == 3


@pytest.mark.parametrize("added", ["keep_runs: 3\r\n", "run_id: grün\r\nkeep_runs: 3\r\n"])
@pytest.mark.parametrize("later", ["utf-16-le", "utf-16-be", "utf-16"])
@pytest.mark.parametrize("first", ["utf-8", "utf-8-sig"])
def test_appended_utf_16_is_named(tmp_path, first, later, added):
    (tmp_path / "a.yaml").write_bytes("deep: true\r\n".encode(first) + added.encode(later))
    with pytest.raises(ConfigError, match=r"a\.yaml:2: .*UTF-16.*UTF-8.*PowerShell"):
        config.load(str(tmp_path / "a.yaml"), {})


@pytest.mark.parametrize("added", [b"keep_runs: 3\n", b"keep_runs: 3\r\n", b"keep_runs: 3"])
@pytest.mark.parametrize("start", ["deep: true\r\n", "deep: true\r\n# a comment would hide it"])
def test_utf_8_that_was_appended_to_utf_16_is_named(tmp_path, start, added):
    (tmp_path / "a.yaml").write_bytes(start.encode("utf-16") + added)
    with pytest.raises(ConfigError, match=r"a\.yaml:2: .*UTF-8.*UTF-16"):
        config.load(str(tmp_path / "a.yaml"), {})


def test_utf_16_whose_bytes_look_like_a_setting_is_read(tmp_path):
    comment = b"ab: cd".decode("utf-16-le")
    (tmp_path / "a.yaml").write_text(f"# {comment}\nkeep_runs: 3\n", encoding="utf-16")
    assert config.load(str(tmp_path / "a.yaml"), {}).keep_runs == 3


def test_a_query_that_a_comma_divides_is_not_quoted(write):
    path = write("applications:\n- checkpoint: /a\n  outputs: {query: SELECT a, planted FROM b}")
    with pytest.raises(ConfigError, match=":3: ") as raised:
        config.load(path, {})
    assert "planted" not in str(raised.value)


@pytest.mark.parametrize(
    "condition", ["! isnull(secret)", "!isnull(secret)", "!(secret > 1)", "!`secret`"]
)
def test_a_negation_needs_quotes(write, condition):
    entry = "applications:\n- group: a\n  outputs: b\n  by: key\n  where: "
    with pytest.raises(ConfigError, match=r"a\.yaml:5: .*!.*quotes") as error:
        config.load(write(entry + condition), {})
    assert "secret" not in str(error.value)
    (application,) = config.load(write(f'{entry}"{condition}"'), {}).applications
    assert application.where.target == condition
