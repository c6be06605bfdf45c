"""A full disk gives one error, and no traceback from the writer that it has interrupted."""

import subprocess
import sys

from pipeline.model.installation import ROOT

_WRITE = """
import errno, resource, sys
import pyarrow as pa
from pipeline.storage import arrow, parquet
from schemas.silver import LSO

rows = pa.RecordBatch.from_pylist([{"topic": "t"}], arrow.build_arrow_schema(LSO))
resource.setrlimit(resource.RLIMIT_FSIZE, (20, 20))
try:
    parquet.write([(LSO, rows)], {LSO.name: sys.argv[1]}, "run_id=r")
except OSError as error:
    print(errno.errorcode[error.errno])
"""


def test_a_file_that_cannot_grow(tmp_path):
    command = [sys.executable, "-B", "-c", _WRITE, tmp_path]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True)
    assert (done.stdout, done.stderr) == ("EFBIG\n", "")
