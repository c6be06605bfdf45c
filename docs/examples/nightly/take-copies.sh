#!/usr/bin/env bash
# Copies the log directories of running brokers in the order of docs/guides/copying.md:
# all checkpoints, then all data, then all partitions of __transaction_state.
#
#   take-copies.sh /copies/2026-11-26 kafka1:/var/lib/kafka/data kafka2:/var/lib/kafka/data /mnt/kafka3
#
# HOST:DIR is read through ssh. It needs GNU tar on both sides. The target appears only when the copy is whole, and
# TARGET.started holds the time for --copy-started.
set -euo pipefail

fail() { echo "take-copies.sh: $1" >&2; exit "$2"; }
(($# >= 2)) || fail "usage: take-copies.sh TARGET [HOST:]LOG_DIR..." 2
target="${1%/}"
sources=("${@:2}")
for name in "$target" "$target.started"; do
    [[ ! -e "$name" && ! -L "$name" ]] || fail "$name exists; a copy needs a new folder" 2
done

# Writes a tar stream of the entries of a log directory that a condition of find(1) selects.
pack() {
    local directory="$1" shell=(sh -c) quote="'\\''"
    if [[ "${1%%/*}" == *:* ]]; then
        directory="${1#*:}"
        shell=(ssh -n -o BatchMode=yes -- "${1%%:*}")
    fi
    # tar answers 1 when a file grew or was deleted meanwhile, and 2 when a partition was deleted or moved away. Both
    # are normal on a running broker. Any other error fails the copy.
    "${shell[@]}" "cd -- '${directory//\'/"$quote"}' && ls . meta.properties >/dev/null || exit 2
        exec 3>&1
        errors=\$(find . -mindepth 1 -maxdepth 1 -ignore_readdir_race $2 -print0 |
            LC_ALL=C tar -c -f - --sparse --warning=no-file-changed --warning=no-file-removed --null -T - 2>&1 >&3)
        status=\$?
        test \$status -le 1 && exit
        printf '%s\\n' \"\$errors\" | grep -Ev ': (No such file or directory\$|File shrank by|Exiting with failure)' >&2
        test \$? = 1 && test \$status = 2 && test -e meta.properties"
}

copy_from_all() {
    local number=0 source
    for source in "${sources[@]}"; do
        number=$((number + 1))
        mkdir -p -- "$partial/log-dir-$number"
        pack "$source" "$2" | tar -x -f - --no-same-owner -C "$partial/log-dir-$number" ||
            fail "could not copy the $1 of $source" 4
    done
}

mkdir -p -- "$(dirname -- "$target")"
partial="$(mktemp -d -- "$target.partial-XXXXXX")"
trap 'rm -rf -- "$partial"' EXIT
started="$(date -u +%FT%TZ)"
copy_from_all checkpoints "\\( -name '*-checkpoint' -o -name meta.properties -o -name .kafka_cleanshutdown \\)"
copy_from_all data "-name '*-[0-9]*' ! -name '*-delete' ! -name '__transaction_state-*'"
copy_from_all "transaction state" "-name '__transaction_state-*' ! -name '*-delete'"
echo "$started" >"$target.started"
mv -T -- "$partial" "$target"
