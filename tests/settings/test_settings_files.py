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
