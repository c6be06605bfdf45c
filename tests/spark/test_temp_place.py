"""Where the JVM puts temporary files, and what is said when there is no place for them."""

import shlex
import shutil
import tempfile
from pathlib import Path

import pytest

from pipeline.model.errors import AuditError
from pipeline.spark import session

FLAGS = "spark.driver.extraJavaOptions"


@pytest.fixture(autouse=True)
def _forget_temp_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", None)


def test_the_jvm_puts_temporary_files_where_tmpdir_says(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    place = tmp_path / "a place"
    place.mkdir()
    monkeypatch.setenv("TMPDIR", str(place))
    settings = session._build_start_settings((), input_bytes=0, java_flags=())
    assert f"-Djava.io.tmpdir={place}" in shlex.split(settings[FLAGS])


def test_no_place_is_reported_in_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "_candidate_tempdir_list", lambda: ["/nonexistent"])
    with pytest.raises(AuditError, match="TMPDIR") as raised:
        session._build_start_settings((), input_bytes=0, java_flags=())
    assert raised.value.exit_code == 4
    assert "\n" not in str(raised.value)


def test_too_little_room_is_reported_before_spark_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    usage = shutil.disk_usage(tmp_path)._replace(free=8 << 10)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
    with pytest.raises(AuditError, match=r" 8 KiB .*TMPDIR") as raised:
        session._build_start_settings((), input_bytes=0, java_flags=())
    assert raised.value.exit_code == 4
