#!/usr/bin/env bash
# Starts a broker, and runs the test against it.
set -euo pipefail
here="$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd)"
audit="${AUDIT:-$here/../../..}"
python="${PYTHON:-python3}"
work="${WORK:-$here/build}"
mkdir -p "$work"
# Every run makes a new cluster, so it needs a new folder.
run="$(mktemp -d "$work/run-XXXXXX")"
echo "The broker's log and the audit's output are in $run"

jars="${KAFKA_JARS:-}"
if [[ -z "$jars" ]]; then
    jars="$work/jars"
    [[ -d "$jars" ]] || mvn -q -B -f "$here/pom.xml" dependency:copy-dependencies "-DoutputDirectory=$jars"
fi
java="${JAVA_HOME:+$JAVA_HOME/bin/}java"
kafka=("$java" -Xmx256m -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp "$jars/*")

free_port() { "$python" -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'; }
port="$(free_port)"
controller="$(free_port)"
{
    cat "$here/server.properties"
    echo "log.dirs=$run/broker-logs"
    echo "listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$controller"
    echo "advertised.listeners=PLAINTEXT://127.0.0.1:$port"
    echo "controller.quorum.voters=1@127.0.0.1:$controller"
} >"$run/server.properties"
"${kafka[@]}" kafka.tools.StorageTool format -t "$("${kafka[@]}" kafka.tools.StorageTool random-uuid)" \
    -c "$run/server.properties" >"$run/broker.txt"
"${kafka[@]}" kafka.Kafka "$run/server.properties" >>"$run/broker.txt" 2>&1 &
broker=$!
trap 'kill "$broker" 2>/dev/null && wait "$broker" || true' EXIT

for ((second = 0; second < 60; second++)); do
    "$python" -c 'import socket, sys; socket.create_connection(("127.0.0.1", int(sys.argv[1])), 1)' "$port" 2>/dev/null && break
    kill -0 "$broker" 2>/dev/null || { cat "$run/broker.txt" >&2; exit 1; }
    sleep 1
done

if ! "$python" -c 'import pytest_kafka_audit' 2>/dev/null; then    # not installed: take it from the checkout
    PYTHONPATH="$(cd -- "$audit" && pwd)"
    export PYTHONPATH PYTEST_PLUGINS=kafka_transaction_audit.pytest_plugin
fi
BOOTSTRAP="127.0.0.1:$port" "$python" -m pytest "$here/test_orders.py" --kafka-audit-output="$run/audit"
