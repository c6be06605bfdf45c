"""What all tests share: one Spark session, made when the first test asks for it, and the values of shared fixtures."""

import os
import sys

import pytest

from tests.support.shared_fixtures import build_values
from tests.support.shared_spark import get_spark

os.environ["PYSPARK_PYTHON"] = sys.executable
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"  # No test may use the role of its machine.


@pytest.fixture(scope="session")
def spark():
    return get_spark()


@pytest.fixture(scope="module")
def shared_values(request, tmp_path_factory):
    """The values of a module's shared fixtures, for all of its tests that were selected."""
    return build_values(request, tmp_path_factory)
