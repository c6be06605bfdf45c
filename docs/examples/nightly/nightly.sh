#!/usr/bin/env bash
# Copies all brokers, audits the copy, publishes the run, and sends a message unless all went well.
# Exits with the audit's exit code.
#
#   nightly.sh /etc/audit/nightly.conf
set -uo pipefail
here="$(cd -- "$(dirname -- "${BASH_SOURCE[0]}")" && pwd)"
[[ $# -eq 1 && -r "$1" ]] || { echo "usage: nightly.sh FILE, a readable copy of $here/nightly.conf" >&2; exit 2; }
# shellcheck source=nightly.conf
source "$1" || exit 2
for name in LOG_DIRS COPIES OUTPUT SETTINGS; do
    [[ -n "${!name:-}" ]] || { echo "$1: $name is not set" >&2; exit 2; }
done

# cron mails whatever is printed, and a night that passes should send no mail.
[[ -t 2 ]] || exec 2> >(grep --line-buffered -av '^progress: ' >&2)

copy="$COPIES/$(date -u +%Y%m%dT%H%M%SZ)"
summary=""
take=("$here/take-copies.sh" "$copy")
[[ -z "${COLLECT_INTO:-}" ]] || take=("$here/collect-copies.sh" "$copy" "$COLLECT_INTO")
started="$(date -u +%FT%TZ)"
if "${take[@]}" "${LOG_DIRS[@]}"; then
    summary="$("${AUDIT_COMMAND:-$here/../../../spark-submit.sh}" --input "$copy" --output "$OUTPUT" --incremental \
        --conf "$SETTINGS" --copy-started "$started" --wait 3600 --format json ${PUBLISH:+--publish "$PUBLISH"})"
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
    rm -rf -- "$copy" "$copy.started"
elif ((code == 4)) && [[ -n "${PUBLISH:-}" && -n "$summary" ]]; then
    notify --note "The command then failed (exit code 4), so the run may not be published." <<<"$summary"
else
    ((code == 1 || code == 3)) || summary=""
    notify <<<"$summary"
fi
exit "$code"
