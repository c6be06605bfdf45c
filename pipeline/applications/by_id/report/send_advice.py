"""What to do about a finding of a declared producer."""

from collections.abc import Sequence

from pipeline.applications.by_id.causes.aborted_losses import RAISE_TIMEOUT
from pipeline.model.advice import Advice, Step
from pipeline.model.delivery import AbortedOutput
from pipeline.model.manual import cite_page
from pipeline.replay.markers.abort_causes import AbortCause
from pipeline.settings.applications import DeclaredApplication
from schemas.gold import Effect
from schemas.sends import SendCause

SAVE_ROWS = (
    "Save the rows of these sends now, because the audit stores no ids, and an outbox may delete its rows. In "
    "Python, run.affected_records(FINDING_ID) returns them. The command `trace --finding FINDING_ID` prints their ids."
)
DO_NOT_SEND_YET = "The topic may be right, so do not send anything again yet."
_KEEP_ACKNOWLEDGED = (
    "Check that the producer has acks=all, and that the topic has three replicas, min.insync.replicas=2 and "
    "unclean.leader.election.enable=false. Otherwise a broker can lose records that it has acknowledged."
)
_CHECK_SEQUENCES = (
    "Check the release of the client, and look in its log for errors about sequence numbers at that time. A broker "
    "drops a batch that has the producer id, epoch and sequence numbers of a recent one."
)
_FIND_CAUSE = [
    "If some rows are not meant for this topic, or spell their ids differently, mend that with a query. If a send "
    "can take longer, raise max_delay. In these cases, skip the next steps.",
    "Check that the application counts a send as done only after the broker's answer, and not when send() or "
    "produce() returns. A relay that polls by id or time also skips the rows whose database transaction "
    "commits late.",
    _KEEP_ACKNOWLEDGED,
]
CHECK_CANDIDATES = (
    "These rows are only candidates, and some of them may have arrived. Ask the readers of the topic which ones they "
    "lack, and leave out the others in the next step. In a compacted topic, an old record that you send again "
    "replaces the newer value of its key."
)
_RESTORE_ROWS = [
    "If the relay changes the time of a row when it sends it, name a column that does not change in `time`, accept the "
    "finding, and skip the next steps.",
    "Make the job that cleans the source keep the rows that were not sent.",
    "Get the rows of that time from a backup. Send those again that the topic's readers lack, with their original ids.",
    "Accept the finding.",
]
_PREVENTIONS = {
    SendCause.ABORTED: [
        "Make the application count a send as done only after its transaction has committed, and let it notice a "
        "commit that fails. If it aborted these sends on purpose, give such rows the outcome failed, accept the "
        "finding, and skip the next steps."
    ],
    SendCause.TAKEN_FOR_RETRY: [_CHECK_SEQUENCES],
    SendCause.LOG_CUT: [_KEEP_ACKNOWLEDGED],
    SendCause.OFFSET_TAKEN: [
        "If the topic was deleted and created again after these sends, leave them out of the source, accept the "
        "finding, and skip the next steps.",
        _KEEP_ACKNOWLEDGED,
    ],
    SendCause.NOT_IN_LOG: _FIND_CAUSE,
    SendCause.BEYOND_REMOVED: [*_FIND_CAUSE, CHECK_CANDIDATES],
}


def advise_on_loss(
    entry: DeclaredApplication, cause: SendCause, aborts: Sequence[AbortedOutput]
) -> Advice:
    if not cause.is_proven_loss:
        return Advice(DO_NOT_SEND_YET, Step(SAVE_ROWS))
    if cause is SendCause.LEFT_SOURCE:
        return Advice(*map(Step, _RESTORE_ROWS))
    steps = [SAVE_ROWS, *_PREVENTIONS[cause]]
    if any(abort.causes == [AbortCause.TIMEOUT] for abort in aborts):
        steps.append(RAISE_TIMEOUT)
    steps.append(
        "Make sure that the producer will not still send them itself. Then send them again with their original "
        f"ids, as {cite_page('guides/producers.md')} shows. They will follow newer records of their keys."
    )
    assert entry.sent
    if {"time", "offset"}.isdisjoint(entry.sent.columns):
        steps.append(
            "Accept the finding. Without a time or an offset, the audit cannot see this repair."
        )
    elif cause is SendCause.BEYOND_REMOVED:
        steps.append(
            "Accept the finding, because the audit cannot see whether you have chosen the right candidates."
        )
    else:
        steps.append(
            "Audit again. If the source no longer has their first rows, accept the finding."
        )
    return Advice(*map(Step, steps))


def advise_on_stall() -> Advice:
    return Advice(
        "Do not send these rows yourself while the relay may still send them, because that would repeat them.",
        Step("If the relay runs only from time to time, set `max_pause`."),
        Step(
            "Otherwise check that it is running, and look in its log for a row that it cannot send."
        ),
        Step(
            "If it has marked these rows as sent, they are lost. Save them: in Python, "
            "run.affected_records(FINDING_ID) returns them."
        ),
    )


def advise_on_surplus(entry: DeclaredApplication, effect: Effect) -> Advice:
    if effect is Effect.ABORTED:
        return Advice(
            "Do not send these again, because that would repeat them.",
            Step(
                "If the error was a timeout or a lost connection, the broker may have written the record. Give such "
                "rows the outcome unknown. If the application has sent them again, add those sends to the source. "
                "In both cases, skip the other step."
            ),
            Step("Tell the readers of the topic. The ranges of this finding are these records."),
        )
    if entry.delivery == "at_least_once":
        return Advice(
            "The declaration allows this. Readers of the topic must tolerate duplicates. Declare each with "
            "`deduplicates: true` if it removes them, and otherwise with `delivery: at_least_once`."
        )
    return Advice(
        Step(
            "If duplicates are acceptable, as for most relays of an outbox, set `delivery: at_least_once`, and skip "
            "the other steps."
        ),
        Step(
            "Check that the producer has enable.idempotence=true. That does not cover a send that is repeated after "
            "a restart, after a timeout, or after the client has raised its epoch."
        ),
        Step("Tell the readers of the topic. The ranges of this finding are the surplus copies."),
    )
