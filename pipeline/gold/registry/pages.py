"""The page and the classes of each detector, for `explain` and the manual."""

from inspect import cleandoc

from pipeline.gold.registry.detectors import DECLARED, MODULES
from pipeline.model.text import sanitise, suggest_nearest
from pipeline.replay.known_defects import read_defects


def _list_defects(code: str) -> str:
    """Lists the known defects that a detector can show, each with its classes."""
    lines = []
    for defect in read_defects().values():
        labels = [name.partition("/")[2] for name in defect.classes if name.startswith(f"{code}/")]
        if labels:
            classes = ", ".join(f"`{label}`" for label in labels)
            fix = f"{defect.component}, {defect.describe_fix(with_upgrade=False)}"
            lines.append(
                f"* {classes}: {defect.id} ({fix}). {defect.title}. {defect.remains}".rstrip()
            )
    if not lines:
        return "No defect of Kafka is known to cause these findings."
    opening = (
        "These defects can cause a finding, but a finding does not prove them. The first release with a fix may have "
        "other defects, so give the ticket to `explain` before you choose a release."
    )
    return "\n".join([opening, *lines])


PAGES = {
    code: f"{cleandoc(module.__doc__ or '')}\n\nKnown defects: {_list_defects(code)}"
    for code, module in sorted(MODULES.items())
}
CLASSES = {code: detector.classes for code, detector in DECLARED.items()}


def describe_unknown_class(code: str, name: str | None) -> str:
    """Says that a detector has no class of this name. The text is empty if it has one."""
    names = [finding_class.name for finding_class in CLASSES.get(code, ())]
    if name is None or not names or name in names:
        return ""
    return sanitise(
        f"{code} has no class {name!r}{suggest_nearest(name, names) or ', only ' + ', '.join(names)}"
    )
