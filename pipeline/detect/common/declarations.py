"""The settings with which a user says what counts as a fault. See `DetectorLifecycle.get_declaration`."""

from pipeline.detect.common.detector import ComparedLog
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.model.text import sanitise
from pipeline.settings.applications import CountedApplication
from pipeline.settings.config import Config


def must_read(config: Config, group_id: str | None, topic: str | None) -> bool:
    """Whether a declaration says that a group must read every record of a topic, and that its commits show that."""
    return any(
        not entry.inputs or topic in entry.inputs
        for entry in config.applications
        if entry.group and group_id in (entry.group, sanitise(entry.group))
    )


def assume_position(
    config: Config, group_id: str | None, topic: str | None
) -> tuple[Assumption, ...]:
    """Returns the assumption of every rule that takes "not committed" for "missed", unless the group is declared."""
    return Assumption.COMMITS_ARE_POSITION.unless(must_read(config, group_id, topic))


def list_declared_outputs(config: Config, finding: Finding) -> list[ComparedLog]:
    """Returns the output topics of a finding's application, for `FindingClass.list_compared_logs`."""
    entries = (entry for entry in config.applications if entry.name == finding.group_id)
    return [ComparedLog(topic) for entry in entries for topic in entry.output_topics]


def format_declaration(config: Config, finding: Finding) -> str | None:
    """Settings without any application may just be those of another audit, so they withdraw no declaration."""
    if not config.applications:
        return None
    entries = [
        entry for entry in config.counted_applications if sanitise(entry.group) == finding.group_id
    ]
    if not entries:
        pipelines = (
            entry for entry in config.pipelines if sanitise(entry.name) == finding.group_id
        )
        return "; ".join(sorted(entry.fingerprint for entry in pipelines))
    own = [entry for entry in entries if finding.topic in entry.outputs] or entries
    return "; ".join(sorted(map(format_terms, own)))


def format_terms(declaration: CountedApplication) -> str:
    """Returns all of a declaration on which the count of its group depends."""
    limits = declaration.outputs_per_input
    return f"{','.join(sorted(declaration.outputs))}:{limits.min}:{limits.max}"


def format_limits(config: Config, _: Finding) -> str:
    """Defaults are left out, so that a new setting ends no finding."""
    limits = config.health.model_dump_json(exclude_defaults=True)
    return f"{limits} {config.transaction_max_timeout_ms}"
