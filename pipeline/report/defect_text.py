"""What the reports say about the known defects of the brokers' release."""

from pipeline.model.summary import BrokerDefect, Summary
from pipeline.model.text import format_count
from pipeline.replay.known_defects import Upgrade, plan_upgrade


def describe_release(summary: Summary) -> str:
    """Introduces the list. The text is empty unless the user gave the brokers' version."""
    if "known_defects" not in summary:
        return ""
    defects = format_count(len(summary["known_defects"]), "known defect")
    return f"Brokers of Kafka {summary['kafka_version']} may have {defects}. This is information, not a finding."


def list_defects(summary: Summary) -> list[str]:
    """Describes each defect with its condition and its fix, and then what each of these upgrades brings."""
    texts = []
    upgrades = {}
    for defect in summary.get("known_defects", ()):
        upgrade = _plan_upgrade(summary, defect)
        condition = f" (only with {defect['only_with']})" if defect["only_with"] else ""
        fix = _name_fix(defect, upgrade)
        texts.append(
            f"{defect['id']}: {defect['title']}{condition}. {fix}. {defect['note']}".rstrip()
        )
        if upgrade:
            upgrades[upgrade.release] = upgrade
    return texts + [upgrades[release].describe_gains() for release in sorted(upgrades)]


def _plan_upgrade(summary: Summary, defect: BrokerDefect) -> Upgrade | None:
    """The upgrade is not stored, so the report of an earlier run also names the defects that are known today."""
    fix = defect["fixed_in"]
    return plan_upgrade([summary["kafka_version"]], fix) if fix else None


def _name_fix(defect: BrokerDefect, upgrade: Upgrade | None) -> str:
    if upgrade is None:
        return "Partly fixed already" if defect["is_fix_partial"] else "No fixed release known"
    return f"{'Partly fixed' if defect['is_fix_partial'] else 'Fixed'} in {upgrade.summarise()}"
