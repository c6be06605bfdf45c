"""Runs commands against two served clusters."""

from pathlib import Path

from jobs import cli
from pipeline.mirror.stored_runs import open_stored_run
from tests.mirror.clusters import TextCluster

SOURCE = ("--bootstrap-server", "east.invalid:1")
TARGET = ("--target-bootstrap-server", "west.invalid:1")


class World:
    """Both sides begin with the same three records, of which billing has processed one."""

    def __init__(self, folder, capsys):
        self.east = TextCluster("east").write("orders", "secret-a b c")
        self.west = TextCluster("west").write("east.orders", "secret-a b c")
        self.east.commit("billing", "orders", 1)
        self.running = [self.east, self.west]
        self.output = folder / "output"
        self._capsys = capsys

    def call(self, command, *arguments):
        code = cli.run([command, "--output", str(self.output), *map(str, arguments)])
        self.screen, self.errors = self._capsys.readouterr()
        return code

    def compare(self, *options):
        return self.call("mirror", *SOURCE, *TARGET, *options)

    @property
    def run(self):
        return open_stored_run(str(self.output), None)

    @property
    def findings(self):
        return [(row.label, row.record_count, *row.assumes) for row in self.run.findings]

    @property
    def files(self):
        return {file.name: file.read_text() for file in Path(self.run.folder).glob("resume/*")}

    @property
    def group(self):
        (group,) = self.run.summary["groups"]
        return group
