"""Makes the command reference from the argument parsers, so that it always says what `--help` says."""

import argparse
import re
from collections.abc import Iterable, Iterator

import click

from jobs.cli import cli
from jobs.help_texts import COMMAND_GROUPS, COMMANDS, SPARK_NOTE, Help
from pipeline import collect
from pipeline.model.installation import DISTRIBUTION, LAUNCHER

_AUDIT_LINK = "[`audit`](#audit)"
_CODE = re.compile(r'(?<![\w-])--[a-z][a-z-]*[a-z]|\b_*[a-z]+(?:_[a-z]+)+\b|s3://[\w/]*|"[^"]+"')
"""Matches what Markdown should show as code: options, identifiers, addresses and quoted text."""


def render_page() -> str:
    """Returns the page, with a section for each command."""
    blocks = [
        "# Commands",
        "This page lists every command and option. It is generated from the same texts as `--help`.",
        "If you name no command, the program runs `audit`. Each command also takes `--help`.",
        f"In a clone of the repository, the program is `{LAUNCHER}`. After `pip install`, it is `{DISTRIBUTION}`.",
        "To print its version, use `--version`.",
        SPARK_NOTE.replace("after --spark", "after `--spark`").replace(": --", ": `--") + "`",
    ]
    for title, names in COMMAND_GROUPS.items():
        summaries = (
            (f"[`{name}`](#{name})", cli.commands[name].get_short_help_str(limit=200))
            for name in names
        )
        blocks += [f"**{title}**", _render_table(("Command", "What it does"), summaries)]
    for name in cli.list_commands(click.Context(cli)):
        blocks.append(f"## {name}")
        if name in COMMANDS:
            blocks += _render_command(name)
        else:
            blocks += _render_argparse(name, collect.build_parser(f"{LAUNCHER} {name}"))
    return "\n\n".join(blocks) + "\n"


def _render_command(name: str) -> Iterator[str]:
    """Renders a section. Options and exit codes that a command shares with `audit` are described only there."""
    command = cli.commands[name]
    context = click.Context(command)
    text = COMMANDS[name]
    yield _mark_code(text.description)
    if any(isinstance(param, click.Argument) for param in command.params):
        yield f"Usage: `{' '.join([name, *command.collect_usage_pieces(context)])}`"
    yield _render_examples(text)
    if name == "audit":
        yield _render_options(_list_options(name))
    else:
        yield from _render_options_beside_audit(name)
    if name != "audit" and text.exit_codes == COMMANDS["audit"].exit_codes:
        yield f"It has the same exit codes as {_AUDIT_LINK}."
    elif text.exit_codes:
        rows = ((str(code), meaning) for code, meaning in text.exit_codes.items())
        yield _render_table(("Exit code", "Meaning"), rows)


def _list_options(name: str) -> list[tuple[str, str]]:
    """Returns the flag and the help text of each option of a command."""
    command = cli.commands[name]
    options = (param for param in command.params if isinstance(param, click.Option))
    records = (option.get_help_record(click.Context(command)) for option in options)
    return [record for record in records if record is not None]


def _render_options_beside_audit(name: str) -> Iterator[str]:
    options = _list_options(name)
    audit_options = _list_options("audit")
    if options == audit_options:
        yield f"It takes the same options as {_AUDIT_LINK}."
        return
    if shared := [
        f"`{flag.split()[0]}`" for flag, text in options if (flag, text) in audit_options
    ]:
        yield f"Options that it shares with {_AUDIT_LINK}: {', '.join(shared)}."
    if own := [option for option in options if option not in audit_options]:
        yield _render_options(own)


def _render_examples(text: Help) -> str:
    examples = (
        f"# {purpose}\n{LAUNCHER} {arguments}" for purpose, arguments in text.examples.items()
    )
    return "\n".join(["```", *examples, "```"])


def _render_argparse(name: str, parser: argparse.ArgumentParser) -> Iterator[str]:
    for paragraph in (parser.description or "").split("\n\n"):
        yield _mark_code(" ".join(paragraph.split()))
    actions = [action for action in parser._actions if action.dest != "help"]
    arguments = " ".join(f"{action.metavar}..." for action in actions if not action.option_strings)
    yield f"Usage: `{name} [OPTIONS] {arguments}`"
    yield f"```\n{parser.epilog}\n```"
    yield _render_options(
        (
            f"{' '.join(action.option_strings)} {action.metavar or ''}".strip(),
            f"{action.help}{' [required]' if action.required else ''}",
        )
        for action in actions
    )


def _render_options(records: Iterable[tuple[str, str]]) -> str:
    rows = []
    for option, text in records:
        words = re.sub(r" +\[default: (.*)\]", r" The default is \1.", text)
        words = re.sub(r" +\[required\]", " It is required.", words).removesuffix("  [x>=0]")
        # A bar cannot stand in a table, so each choice gets a code span of its own.
        flag, _, choices = option.removesuffix("]").partition(" [")
        if choices:
            words += f" The values are {', '.join(f'`{value}`' for value in choices.split('|'))}."
        rows.append((f"`{flag}`", _mark_code(words)))
    return _render_table(("Option", "Meaning"), rows)


def _render_table(header: tuple[str, str], rows: Iterable[tuple[str, str]]) -> str:
    return "\n".join(f"| {left} | {right} |" for left, right in (header, ("---", "---"), *rows))


def _mark_code(text: str) -> str:
    parts = text.split("`")
    parts[::2] = [_CODE.sub(lambda match: "`" + match[0].strip('"') + "`", p) for p in parts[::2]]
    return "`".join(parts)
