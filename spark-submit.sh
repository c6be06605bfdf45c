#!/usr/bin/env bash
# Starts an audit: ./spark-submit.sh [JOB] [options] [--spark options of spark-submit]
# The first start of a command installs what it needs in .venv. Later starts need no network.
set -euo pipefail

root="$(cd -- "$(dirname -- "$(readlink -f -- "${BASH_SOURCE[0]}")")" && pwd)"
venv="$root/.venv"
export PYTHONPATH="$root${PYTHONPATH:+:$PYTHONPATH}"

case "$0" in
*/*) export AUDIT_LAUNCHER="$0" ;;
*) export AUDIT_LAUNCHER="./$0" ;;
esac

find_python() {
    local candidate version
    read -r version <"$root/.python-version"
    for candidate in "${PYTHON:-}" python3 "python$version"; do
        if [[ -n "$candidate" && "$("$candidate" --version 2>&1)" == "Python $version."* ]]; then
            printf '%s\n' "$candidate"
            return
        fi
    done
    echo "error: Python $version is needed, and is not on PATH. Install it, or set PYTHON." >&2
    exit 2
}

command="${1:-}"
for argument in "$@"; do
    case "$argument" in
    --spark) break ;;
    -h | --help) command=--help ;;
    esac
done

# jobs/set_up.py writes .venv/ready. The line ends with a list of commands if the environment serves only those.
wanted="$(cat "$root/setup.cfg" "$root/constraints.txt" | cksum)"
ready=""
if [[ -x "$venv/bin/python" && -f "$venv/ready" ]]; then
    read -r ready <"$venv/ready" || true
fi
if [[ "$ready" != "$wanted" && "$ready " != "$wanted only"*" $command "* ]]; then
    python="$(find_python)"
    "$python" -P -m jobs.set_up ${command:+"--for=$command"}
fi
exec "$venv/bin/python" -P -m jobs "$@"
