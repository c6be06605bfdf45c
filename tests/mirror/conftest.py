"""The fixture for tests of the command."""

import pytest

from tests.mirror.clusters import run_tasks_here, serve
from tests.mirror.world import World


@pytest.fixture
def world(tmp_path, capsys):
    world = World(tmp_path, capsys)
    with run_tasks_here(), serve(world.running):
        yield world
