#!/usr/bin/env bash
# Collects headers on running brokers and brings them here. No user data leaves a broker.
#
#   collect-copies.sh /copies/2026-11-26 /var/lib/kafka-audit kafka1:/var/lib/kafka/data kafka2:/var/lib/kafka/data
#
# Each host keeps its collection in the second folder, so that the next night reads only what is new. It needs python3
# and tar. HOST:DIR is read through ssh. The target appears only when the copy is whole.
set -euo pipefail

fail() { echo "collect-copies.sh: $1" >&2; exit "$2"; }
quote() { local escaped="'\\''"; printf "'%s'" "${1//\'/"$escaped"}"; }
(($# >= 3)) || fail "usage: collect-copies.sh TARGET FOLDER_ON_HOSTS [HOST:]LOG_DIR..." 2
target="${1%/}" kept="$(quote "$2")"
collector="$(dirname -- "${BASH_SOURCE[0]}")/../../../pipeline/collect.py"
[[ ! -e "$target" ]] || fail "$target exists; a copy needs a new folder" 2

declare -A log_dirs # by host; "." is this one
for source in "${@:3}"; do
    [[ "${source%%/*}" == *:* ]] || source=".:$source"
    log_dirs["${source%%:*}"]+=" $(quote "${source#*:}")"
done

run_on() {
    if [[ "$1" == . ]]; then sh -c "$2"; else ssh -T -o BatchMode=yes -- "$1" "$2"; fi
}

mkdir -p -- "$(dirname -- "$target")"
partial="$(mktemp -d -- "$target.partial-XXXXXX")"
trap 'rm -rf -- "$partial"' EXIT
# After the second pass, every coordinator's log is newer than the data of every broker.
for pass in "" --only-coordinators; do
    for host in "${!log_dirs[@]}"; do
        # With exit code 3 the copy names the files that it lacks, and the audit reports them.
        printed="$(run_on "$host" "python3 - --output $kept $pass --${log_dirs[$host]}" <"$collector" 2>&1)" ||
            (($? == 3)) || fail "could not collect on $host: $printed" 4
    done
done
for host in "${!log_dirs[@]}"; do
    run_on "$host" "tar -c -f - -C $kept ." </dev/null | tar -x -f - --no-same-owner -C "$partial" ||
        fail "could not copy the collection of $host" 4
done
mv -T -- "$partial" "$target"
