"""Spark's web UI stays off where it could show something private."""

import re

import pytest

from pipeline.settings.config import Config
from pipeline.spark import session
from pipeline.spark.web_ui import is_safe_to_show

TABLE = {"table": "/lake/orders", "partition": "p", "offset": "o"}


def declare(**settings):
    entry = {"group": "g", "inputs": "in", "outputs": "out", "outputs_per_input": 1}
    return {"applications": [entry | settings]}


@pytest.mark.parametrize(
    ("settings", "is_safe"),
    [
        ({"inputs": ["s3://copies/a?region=eu-west-1"]}, True),
        (declare(by="key"), True),
        (declare(outputs=[TABLE]), True),
        ({"redact": True}, False),
        ({"inputs": ["s3://key:secret@copies/a"]}, False),
        ({"mirror": {"target_inputs": ["s3://key:secret@copies/a"]}}, False),
        ({"publish": "s3a://key:secret@lake/a"}, False),
        (declare(by="key", where="string(key) != 'a'"), False),
        (declare(by="key", dead_letters="letters"), False),
        (declare(outputs=[TABLE | {"table": "s3a://key:secret@lake/a"}]), False),
        (declare(outputs=[{"table": "/lake/orders"}], by={"input": "key", "output": "id"}), False),
    ],
)
def test_which_settings_allow_it(settings, is_safe):
    assert is_safe_to_show(Config.model_validate(settings)) == is_safe


@pytest.mark.parametrize(
    ("text", "is_hidden"),
    [
        ("spark.sql.catalog.lake.credential", True),
        ("jdbc:mysql://me:word@host/db", True),
        ("spark://host:7077", False),
        ("abfss://container@account/a", False),
    ],
)
def test_which_of_sparks_settings_are_hidden(text, is_hidden):
    assert bool(re.search(session._SETTINGS["spark.redaction.regex"], text)) == is_hidden
