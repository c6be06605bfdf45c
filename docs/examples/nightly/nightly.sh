#!/usr/bin/env bash
# Audits a running cluster or a new copy of its brokers, publishes the run, and sends a message unless all went well.
# Exits with the audit's exit code. Further options go to the audit.
#
#   nightly.sh /etc/audit/nightly.conf [--read-all]
set -uo pipefail
here="$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd)"
[[ $# -ge 1 && -r "$1" ]] || { echo "usage: nightly.sh FILE [OPTION...], where FILE is a readable copy of $here/nightly.conf" >&2; exit 2; }
# shellcheck source=nightly.conf
source "$1" || exit 2
if [[ -n "${BOOTSTRAP_SERVER:-}" && -n "${LOG_DIRS:-}" || -z "${BOOTSTRAP_SERVER:-}${LOG_DIRS:-}" ]]; then
    echo "$1: set either BOOTSTRAP_SERVER or LOG_DIRS" >&2
    exit 2
fi
for name in OUTPUT SETTINGS ${LOG_DIRS:+COPIES}; do
    [[ -n "${!name:-}" ]] || { echo "$1: $name is not set" >&2; exit 2; }
done

# cron mails whatever is printed, and a night that passes should send no mail.
[[ -t 2 ]] || exec 2> >(grep --line-buffered -av '^progress: ' >&2)

copy=""
take_copy() {
    copy="$COPIES/$(date -u +%Y%m%dT%H%M%SZ)"
    input=(--input "$copy" --copy-started "$(date -u +%FT%TZ)")
    if [[ -n "${COLLECT_INTO:-}" ]]; then
        "$here/collect-copies.sh" "$copy" "$COLLECT_INTO" "${LOG_DIRS[@]}"
    else
        "$here/take-copies.sh" "$copy" "${LOG_DIRS[@]}"
    fi
}

summary=""
input=(--bootstrap-server "${BOOTSTRAP_SERVER:-}" ${COMMAND_CONFIG:+--command-config "$COMMAND_CONFIG"})
if [[ -n "${BOOTSTRAP_SERVER:-}" ]] || take_copy; then
    summary="$("${AUDIT_COMMAND:-$here/../../../spark-submit.sh}" "${input[@]}" --output "$OUTPUT" --incremental \
        --conf "$SETTINGS" --wait 3600 --format json ${PUBLISH:+--publish "$PUBLISH"} "${@:2}")"
    code=$?
    problem="The audit did not finish (exit code $code)."
else
    code=4
    problem="The brokers could not be copied."
fi

notify() {
    WEBHOOK_URL="${WEBHOOK_URL:-}" WEBHOOK_FORMAT="${WEBHOOK_FORMAT:-}" python3 "$here/notify.py" \
        --pages "${PAGES_URL:-$OUTPUT}" --otherwise "$problem" "$@"
}

if ((code == 0)); then
    [[ -z "$copy" ]] || rm -rf -- "$copy"
    [[ -z "$copy" || -n "${COLLECT_INTO:-}" ]] || rm -f -- "$copy.started"
elif ((code == 4)) && [[ -n "${PUBLISH:-}" && -n "$summary" ]]; then
    notify --note "The command then failed (exit code 4), so the run may not be published." <<<"$summary"
else
    ((code == 1 || code == 3)) || summary=""
    notify <<<"$summary"
fi
exit "$code"
