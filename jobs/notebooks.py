"""`notebooks`: copies the bundled notebooks into a folder, as files that Jupyter opens."""

import json
import os
import re
import sys
from importlib.util import find_spec
from pathlib import Path

from pipeline.model.errors import UsageError
from pipeline.model.escaping import quote_words
from pipeline.model.installation import IS_WHEEL, NOTEBOOKS, ROOT
from pipeline.model.text import sanitise

_KERNEL = {"name": "python3", "language": "python", "display_name": "Python 3"}


def run(folder: str) -> int:
    """Writes the notebooks that the folder lacks. One that is there may hold somebody's work."""
    for source in sorted(NOTEBOOKS.glob("*.py")):
        target = Path(folder, f"{source.stem}.ipynb")
        try:
            target.parent.mkdir(parents=True, exist_ok=True)
            if is_new := not os.path.lexists(target):
                target.write_text(_convert(source.read_text(encoding="utf-8")), encoding="utf-8")
        except OSError as error:
            raise UsageError(f"{target} cannot be written: {error.strerror}") from None
        print(
            sanitise(f"wrote {target}" if is_new else f"kept  {target}, because it already exists")
        )
    python = quote_words(sys.executable)
    if missing := " ".join(name for name in ("jupyterlab", "plotly") if find_spec(name) is None):
        print(sanitise(f"To install what they need, run: {python} -m pip install {missing}"))
    print(sanitise(f"To open the notebooks, run: {python} -m jupyterlab {quote_words(folder)}"))
    print("Begin with start_here.ipynb.")
    return 0


def _convert(script: str) -> str:
    """Converts the percent format to nbformat 4.5, without needing Jupyter."""
    if not IS_WHEEL:
        path = f"import sys\n\nsys.path.insert(0, {str(ROOT)!r})  # A clone is not installed.\n"
        script = script.replace("\n# %%\n", f"\n# %%\n{path}", 1)
    parts = re.split(r"^# %% ?(.*)\n", script, flags=re.MULTILINE)
    cells = []
    for number, (kind, text) in enumerate(zip(parts[1::2], parts[2::2], strict=True)):
        cell: dict[str, object] = {"cell_type": "code", "execution_count": None, "outputs": []}
        if kind == "[markdown]":
            cell = {"cell_type": "markdown"}
            text = re.sub(r"(?m)^# ?", "", text)
        metadata = {"tags": ["parameters"]} if kind == "Parameters" else {}
        cells.append(cell | {"id": f"cell-{number}", "metadata": metadata, "source": text.strip()})
    notebook = {"nbformat": 4, "nbformat_minor": 5, "metadata": {"kernelspec": _KERNEL}}
    return json.dumps(notebook | {"cells": cells}, indent=1) + "\n"
