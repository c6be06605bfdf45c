"""`report.html` of a run of `mirror`."""

from operator import itemgetter

from markupsafe import Markup

from pipeline.mirror.report import group_texts, texts
from pipeline.mirror.stored_runs import StoredMirrorRun
from pipeline.model.grouping import group_rows
from pipeline.report.examples import pick_examples
from pipeline.report.page import load_template, read_assets
from pipeline.report.range_text import list_first_ranges
from pipeline.settings.config import Config
from schemas.mirror import MIRROR_OFFSET

_MAX_PARTITIONS = 50
"""How many offsets of each group the page shows."""


def render_page_files(run: StoredMirrorRun, config: Config) -> dict[str, str]:
    """Returns the page by its name, with the style sheet and script if they are separate files."""
    assets = read_assets()
    is_inline = config.report.html_assets == "inline"
    shown, _ = pick_examples(run.findings, config.max_examples)
    page = load_template("mirror.html.j2").render(
        run=run,
        summary=run.summary,
        output=run.output,
        texts=texts,
        group_texts=group_texts,
        assets={name: Markup(text) for name, text in assets.items() if is_inline},
        offsets=group_rows(run.read(MIRROR_OFFSET), itemgetter("group_id")),
        max_partitions=_MAX_PARTITIONS,
        shown=shown,
        ranks={finding.finding_id: rank for rank, finding in enumerate(shown)},
        ranges={finding.finding_id: list_first_ranges(finding.ranges) for finding in shown},
        timelines={},
        application_pattern=None,
        docs_url=config.report.docs_url,
    )
    return ({} if is_inline else assets) | {"report.html": page}
