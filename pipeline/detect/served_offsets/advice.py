"""The steps that keep a wrong offset from doing damage, and those for the time after it was used."""

from pipeline.bronze.inputs.served_offsets import NO_OFFSET
from pipeline.detect.served_offsets.comparison import ComparedOffset
from pipeline.detect.served_offsets.coordinators import Coordinator
from pipeline.model.advice import Advice, Case, Role, Step
from pipeline.model.group_tool import GroupTool
from pipeline.model.manual import cite_page
from pipeline.replay.known_defects import Defect, advise_upgrade

CHECK_RECORDS = Advice(
    "Do not send these records again or discard them before you know where the consumer continued.",
    Step(
        "Look in the consumers' logs for the offset at which the partition continued. The Java client logs it as "
        '"Setting offset for partition".'
    ),
    Case("No consumer continued at the wrong offset: no record was harmed. Suppress this finding."),
    Case(
        "A consumer did, and it still runs without having committed: stop it at once. At its next start, it gets "
        "the right offset."
    ),
    Step(
        "If such a consumer has committed, look for these records in the application's output. Repair those that "
        f"are missing or repeated, as {cite_page('guides/repair.md')} describes."
    ),
)


def warn_of_start(group_id: str | None) -> str:
    return (
        f"Do not start, restart or rebalance the consumers of group {group_id} until its coordinator has read its "
        "log again."
    )


def advise_reload(row: ComparedOffset, coordinator: Coordinator, cause: Defect | None) -> Advice:
    """None of the steps changes an offset or a record, so they are safe even if the finding is out of date."""
    tool = GroupTool(row.group_id, row.group_protocol)
    has_offset = row.logged_offset != NO_OFFSET
    right = f"offset {row.logged_offset}" if has_offset else "no offset"
    start = (
        "Start the consumers."
        if has_offset
        else f"Decide where the group must begin in {row.name}, because without an offset it follows "
        "auto.offset.reset. Then start the consumers."
    )
    return Advice(
        f"{warn_of_start(row.group_id)} The log is valid, so do not reset the group or send records again.",
        Step(
            "If consumers of the group are running, stop all of them at the same time. If you stop them one by one, "
            "the remaining ones take over the partition at the wrong offset."
        ),
        Step(
            f"Make the coordinator read its log again: restart broker {coordinator.broker}, or move the leadership "
            f"of {coordinator.log_name} to another in-sync replica."
        ),
        Step("Check which offset the coordinator serves now:"),
        tool.describe_offsets(),
        Case(f"It shows {right} for {row.name}: go on."),
        Case("It shows anything else: keep the consumers stopped, and audit again for new steps."),
        Step("Audit the cluster again with the same --output. This finding then ends."),
        Step(start),
        Step.for_release(
            lambda version: (
                f"{cause.id} leaves exactly this offset after the group's last transactions. That is a race in the "
                f"broker, and no fault of the application. {advise_upgrade(cause, at_least=version)}"
            ),
            Role.NOTE,
        )
        if cause
        else "",
    )
