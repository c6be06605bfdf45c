"""The files that name the version of Python agree with `.python-version`."""

import pytest

from pipeline.model.installation import ROOT


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("setup.cfg", "python_requires = >=3.{},"),
        ("setup.cfg", "python_version = 3.{}\n"),
        (".ruff.toml", 'target-version = "py3{}"'),
        ("jobs/main.py", "!= (3, {})"),
        ("README.md", "Python 3.{}"),
        ("docs/examples/kubernetes/Dockerfile", "python:3.{}-"),
        ("docs/examples/ci-jobs/github-actions.yml", 'python-version: "3.{}"'),
    ],
)
def test_a_file_names_the_python_of_the_project(file, text):
    minor = (ROOT / ".python-version").read_text().strip().removeprefix("3.")
    assert text.format(minor) in (ROOT / file).read_text()
