"""The program's help is an overview. The help of `audit` and the command reference leave nothing out."""

import re

import click
import pytest

from jobs import cli
from jobs.help_texts import COMMAND_GROUPS, FIRST_OPTIONS
from tools import commands


def _list_flags(name):
    params = cli.cli.commands[name].params
    return {param.opts[0] for param in params if isinstance(param, click.Option)}


@pytest.fixture
def read_help(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")

    def read(*arguments):
        assert cli.run(arguments) == 0
        return capsys.readouterr().out

    return read


@pytest.mark.parametrize("flag", ["--help", "-h"])
def test_each_command_has_one_line_in_one_group(read_help, flag):
    printed = read_help(flag)
    sections = [printed.split(f"\n{title}:\n")[1].split("\n\n")[0] for title in COMMAND_GROUPS]
    names = [line.split()[0] for section in sections for line in section.splitlines()]
    assert sorted(names) == sorted(cli.cli.commands)


def test_the_overview_has_few_options_and_leads_to_the_others(read_help):
    printed = read_help("--help")
    assert re.findall(r"(?m)^  (--[a-z-]+)", printed) == [*FIRST_OPTIONS, "--version"]
    assert "audit --help" in printed


def test_the_help_of_audit_has_all_options(read_help):
    printed = read_help("audit", "--help")
    assert set(re.findall(r"--[a-z-]+", printed)) >= _list_flags("audit") | {cli.SPARK}


def test_an_option_that_the_overview_omits_needs_no_command(monkeypatch):
    configs = []
    monkeypatch.setattr("jobs.run.run", lambda config, *_, **__: configs.append(config))
    arguments = ["--keep-runs", "7", "--fail-on", "minor"]
    assert cli.run(arguments) == cli.run(["audit", *arguments]) == 0
    assert [(config.keep_runs, config.gate.severity) for config in configs] == [(7, "minor")] * 2


@pytest.mark.parametrize("name", ["audit", "blocked", "mirror", "fetch", "gate", "show"])
def test_the_reference_names_each_option_in_the_section_of_its_command(name):
    section = commands.render_page().split(f"\n## {name}\n")[1].split("\n## ")[0]
    assert set(re.findall(r"`(--[a-z-]+)", section)) >= _list_flags(name)
