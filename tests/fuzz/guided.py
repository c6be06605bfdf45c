"""Fuzzes every decoder with coverage guidance: `make fuzz RUNS=1000000`.

Each decoder runs under atheris in its own process, starting from the seeds of `tests.fuzz.targets`. A crash ends that
decoder's run and prints the input. `AUDIT_CORPUS` names a folder that keeps the inputs which reached new code, and
`AUDIT_FUZZ_SECONDS` limits the time of each decoder. `python -m tests.fuzz.guided RUNS NAME ...` selects decoders.
"""

import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ONE = "--one"
PATH = os.pathsep.join(filter(None, (str(ROOT), os.environ.get("PYTHONPATH"))))
LIMITS = ("-timeout=20", "-rss_limit_mb=1024", "-max_len=4096", "-print_final_stats=1")
"""The time limit applies to one input. The memory limit applies to the process, so it detects leaks."""
LEAKING_UNDER_ATHERIS = ("segment", "batch in a segment")
RUNS_PER_PROCESS = 10_000
"""atheris 3.1.0 never frees the result of an instrumented comparison. In the two decoders that compare NumPy arrays,
that costs up to 40 KiB for each run. So a new process takes over after this many runs, with the same corpus."""


def fuzz(name: str, runs: int, limit_s: int, corpus: Path) -> None:
    """Runs one decoder and then ends this process. A time limit of 0 means none."""
    import atheris

    with atheris.instrument_imports(include=["pipeline.wire"]):
        from tests.fuzz.targets import make_targets
    from pipeline.wire.errors import WireError
    from tests.support import builders

    target = next(candidate for candidate in make_targets() if candidate.name == name)
    for number, seed in enumerate(target.seeds):
        (corpus / f"seed-{number}").write_bytes(seed)

    def try_input(data: bytes) -> None:
        tried = [data]
        if target.has_crc and len(data) >= builders.HEADER_BYTES:
            tried.append(builders.with_crc(bytearray(data)))
        for candidate in tried:
            try:
                target.run(candidate)
            except WireError:
                continue

    atheris.Setup(
        [sys.argv[0], f"-runs={runs}", f"-max_total_time={limit_s}", *LIMITS, str(corpus)],
        try_input,
    )
    atheris.Fuzz()


def fuzz_in_processes(name: str, runs: int) -> tuple[int, str]:
    """Runs one decoder in processes of its own, one after the other.

    Returns:
        The exit code of the last one, and a line of figures.
    """
    corpus_root = os.environ.get("AUDIT_CORPUS")
    longest_s = int(os.environ.get("AUDIT_FUZZ_SECONDS", "0"))
    started, done, peak_mib, code, output = time.monotonic(), 0, 0, 0, ""
    left_s = longest_s
    with tempfile.TemporaryDirectory() as folder:
        corpus = Path(corpus_root or folder, name.replace(" ", "-"))
        corpus.mkdir(parents=True, exist_ok=True)
        while code == 0 and done < runs and (left_s > 0 or not longest_s):
            count = min(runs - done, RUNS_PER_PROCESS if name in LEAKING_UNDER_ATHERIS else runs)
            arguments = [ONE, name, str(count), str(left_s), str(corpus)]
            process = subprocess.run(
                [sys.executable, "-m", "tests.fuzz.guided", *arguments], cwd=folder,
                env={**os.environ, "PYTHONPATH": PATH}, capture_output=True, text=True,
                errors="replace", check=False,
            )  # fmt: skip
            code, output = process.returncode, process.stdout + process.stderr
            ended = re.search(r"number_of_executed_units: (\d+)", output)
            if code == 0 and ended is None:
                return 1, f"{name}: no figures\n{output[-4000:]}"
            done += int(ended.group(1)) if ended else 0
            peak = re.search(r"peak_rss_mb:\s+(\d+)", output)
            peak_mib = max(peak_mib, int(peak.group(1)) if peak else 0)
            left_s = max(longest_s - int(time.monotonic() - started), 0)
        kept_inputs = len(list(corpus.iterdir()))
    figures = (
        f"{name}: {done} runs in {time.monotonic() - started:.0f} s, {kept_inputs} inputs kept, "
        f"at most {peak_mib} MiB, exit {code}"
    )
    return code, figures if code == 0 else f"{figures}\n{output[-4000:]}"


def main() -> int:
    """Fuzzes the selected decoders. `--one NAME RUNS SECONDS FOLDER` is the command of a child process."""
    if sys.argv[1:2] == [ONE]:
        fuzz(sys.argv[2], int(sys.argv[3]), int(sys.argv[4]), Path(sys.argv[5]))
        return 0
    from tests.fuzz.targets import make_targets

    runs = int(sys.argv[1]) if len(sys.argv) > 1 else 100_000
    worst = 0
    for name in sys.argv[2:] or [target.name for target in make_targets()]:
        code, output = fuzz_in_processes(name, runs)
        print(output, flush=True)
        worst = max(worst, code)
    return 1 if worst else 0


if __name__ == "__main__":
    sys.exit(main())
