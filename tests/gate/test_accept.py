"""`accept` takes whole problems at their present size, and nothing else."""

import re
from dataclasses import replace

import pytest

from jobs import cli
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, store_doubts
from pipeline.bronze.ingest.redaction import COUNTS, KEY_NAME
from pipeline.gate.policy import suppress
from pipeline.gold.findings import _finish
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import Finding
from pipeline.publishing.receipts import write_receipt
from pipeline.report.acceptance import draft_entries, list_whole_problems
from pipeline.report.causes import find_consequences
from pipeline.report.growth import UNKNOWN_RECORDS, find_new_ranges
from pipeline.report.urgency import is_still_harmful, list_open_transactions
from pipeline.settings import suppressions
from pipeline.settings.suppression_text import Terms
from pipeline.storage import mirror_output
from pipeline.storage.tables import stored
from schemas.gold import AFFECTED_RANGE, Effect
from tests.storage import released
from tests.support.stored_output import finding, summary
from tests.support.texts import has_facts


def make(name, **columns):
    code, label = name.split("/")
    return finding(code=code, **{"class": label, "extent": 2} | columns)


HANG = finding(partition=1, producer_id=9)
LOSS = [
    make("replica_divergence/truncated_log", leader_change_offset=6, producer_id=None),
    *(make("marker_audit/vanished", leader_change_offset=6, first_offset=n) for n in range(3)),
]
LOSS_ID = LOSS[0]["finding_id"][:12]
TERMS = ("--reason=r", "--owner=o", "--expires=2026-11-30")


@pytest.fixture
def file(tmp_path):
    return tmp_path / "accepted.yaml"


@pytest.fixture
def accept(output, file):
    return lambda *words, **keys: output.run(
        "accept", *TERMS, f"--suppressions={file}", *words, **keys
    )


def list_ids(file):
    return sorted(key for entry in suppressions.load(str(file)) for key in entry.scope.findings)


def shorten(*rows):
    return sorted(row["finding_id"][:12] for row in rows)


def list_open(accepted, later):
    drafts = draft_entries(map(Finding.from_row, accepted))
    entries = [entry.complete(Terms("r", "o", "2099-01-01")) for entry in drafts]
    findings = list(map(Finding.from_row, later))
    judged, _ = suppress(findings, entries, 0, find_consequences(findings))
    return [row for row, result in zip(later, judged) if result.status != "suppressed"]


def test_all_leaves_the_hang_until_it_is_named(output, accept, file):
    output.write(HANG, *LOSS, make("duplicate_batch/exact", severity="minor", first_offset=50))
    assert accept("--all") == 1
    assert list_ids(file) == shorten(*LOSS)
    assert f"Left out {shorten(HANG)[0]}" in output.text
    assert accept(HANG["finding_id"], LOSS_ID, HANG["finding_id"][:6].upper()) == 0
    assert "Warning" in output.text
    assert list_ids(file) == shorten(HANG, *LOSS)
    assert output.read("summary.json")["verdict"] == "passed"


def test_it_says_how_to_update_the_published_tables(output, accept):
    output.write(HANG, *LOSS)
    run_id = output.summary["run_id"]
    accept(LOSS_ID)
    assert "out of date" not in output.stderr
    write_receipt(str(output.root), run_id, "/our lake")
    accept(LOSS_ID)
    assert "out of date" not in output.stderr
    accept(HANG["finding_id"])
    assert "out of date" in output.stderr
    assert f"publish '/our lake' --output {output.root} --run-id {run_id}" in output.stderr


def test_only_an_expired_entry_is_written_again(output, accept, file):
    output.write(*LOSS)
    assert accept(LOSS_ID) == accept("--all") == 0
    assert list_ids(file) == shorten(*LOSS)
    assert accept(LOSS_ID, "--expires=2026-12-01", now="2026-12-01T23:00:00Z") == 0
    assert list_ids(file) == shorten(*LOSS, *LOSS)


def test_a_problem_may_shrink_or_split_but_not_grow():
    assert not list_open(
        LOSS, [row | {"extent": 1, "leader_change_offset": None} for row in LOSS[1:]]
    )
    further = [
        LOSS[0] | {"extent": 3},
        make("marker_audit/vanished", leader_change_offset=6, first_offset=9),
    ]
    assert list_open(LOSS, [*LOSS[1:], *further]) == further


def test_a_new_or_larger_consequence_is_further_damage():
    zombie = make("zombie_write/after_fence", partition=1, producer_id=9)
    assert find_consequences(map(Finding.from_row, [HANG, zombie]))
    assert list_open([HANG], [HANG, zombie]) == [zombie]
    assert list_open([HANG, zombie | {"extent": 1}], [HANG, zombie]) == [zombie]


def test_a_missing_size_accepts_no_size():
    sizeless = LOSS[0] | {"extent": None, "first_offset": None}
    assert not list_open([sizeless], [sizeless])
    assert list_open([sizeless], LOSS[:1])
    assert list_open(LOSS[:1], [sizeless])


def test_the_id_of_a_loss_does_not_accept_the_hang_beside_it():
    hang, *loss = findings = list(map(Finding.from_row, [finding(leader_change_offset=6), *LOSS]))
    assert len(list_whole_problems(summary(), findings, [hang])) == 5
    chosen = list_whole_problems(summary(), findings, loss[:1])
    assert {row.finding_id for row in chosen} == {row.finding_id for row in loss}


@pytest.mark.parametrize(
    "name",
    [
        "served_offset/ahead",
        "visibility/aborted_exposed",
        "streams_state/store_differs",
        "delivery/stalled",
        "coordinator_state/prepare_with_all_markers",
        "consumer_history/stuck_group",
    ],
)
def test_a_proven_wrong_state_is_no_past_damage(name):
    state = Finding.from_row(make(name))
    assert is_still_harmful(state)
    assert not is_still_harmful(replace(state, certainty="suspicion"))


def test_a_cut_list_of_findings_still_prevents_a_pass(output, accept):
    output.write(*LOSS, **store_doubts([Doubt(DoubtKind.FINDING_LIMIT, "word-0")]))
    assert accept("--all") == 3
    assert "word-0" in output.text


def test_a_finding_that_was_not_checked_again_needs_its_id(output, accept, file):
    lost_proofs = {row["finding_id"]: "no broker" for row in LOSS}
    output.write(*(row | {"status": "not_seen"} for row in LOSS), lost_proofs=lost_proofs)
    assert accept("--all") == 3
    assert accept(LOSS_ID) == accept(LOSS_ID) == 0
    assert list_ids(file) == shorten(*LOSS)


def test_the_thresholds_and_the_selection_of_the_run_stay(output, accept, file):
    minor = make("duplicate_batch/exact", severity="minor", first_offset=50)
    output.write(*LOSS[1:], minor, make("duplicate_batch/exact", topic="other"))
    assert output.run("gate", "--fail-on=minor", "--topics=orders") == 1
    assert accept(LOSS[1]["finding_id"]) == 1
    assert accept("--all") == 0
    assert list_ids(file) == shorten(*LOSS[1:], minor)


@pytest.mark.parametrize("has_key", [False, True])
def test_a_redacted_run_keeps_its_ids_only_with_a_key(output, accept, has_key):
    output.write(
        *LOSS, redaction={KEY_NAME: "k", COUNTS: [50], "text": "", "is_key_given": has_key}
    )
    assert accept("--all") == 0
    assert ("redact_key_file" in output.text) != has_key


def test_what_show_prints_accepts_the_whole_problem(output, file):
    output.write(*LOSS)
    assert output.run("gate") == 1
    output.run("show", LOSS_ID)
    entries = "\n".join(re.findall(r"(?ms)^ *- code:.*?expires: \S+", output.stdout))
    file.write_text(f"suppressions:\n{entries}".replace("YYYY-MM-DD", "2026-11-30"))
    assert output.run("gate", f"--suppressions={file}") == 0


def test_an_output_of_an_early_release(tmp_path, file, monkeypatch):
    released.refuse_spark(monkeypatch)
    root = released.unpack(tmp_path)
    options = [f"--output={root}", f"--suppressions={file}", "--now=2026-11-26T03:00:00Z"]
    assert cli.run(["accept", "--all", *TERMS, *options]) == 0
    extents = [
        size for entry in suppressions.load(str(file)) for size in entry.scope.findings.values()
    ]
    assert extents
    assert None not in extents


def test_wrong_use_writes_nothing(output, accept, file):
    output.write(*LOSS, HANG | {"status": "resolved"})
    for words in (
        [],
        ["--all", LOSS_ID],
        [LOSS_ID, "f" * 12],
        ["orders-0"],
        [HANG["finding_id"]],
        ["--all", "--expires=2026-11-25"],
        ["--all", "--expires=YYYY-MM-DD"],
        ["--all", "--owner= "],
        ["--all", "--owner=\udcff"],
        ["--all", "--reason=" + "x" * 1001],
        ["--all", "--run-id=other"],
    ):
        assert accept(*words) == 2, words
    output.write(*LOSS, exit_code=4)
    assert accept("--all") == 4
    mirror_output.claim(str(output.root))
    assert accept("--all") == 2
    assert not file.exists()


def test_a_loss_without_a_count_has_the_size_of_its_ranges():
    def lose(*partitions):
        row = make(
            "application_offsets/overtaken", extent=None, record_count=None, first_offset=None
        )
        ranges = [
            AffectedRange("in", number, 0, 9, Effect.LOST, None, True) for number in partitions
        ]
        return _finish(replace(Finding.from_row(row), ranges=ranges), lambda *_: ())

    assert lose(0).finding_id == lose(0, 1).finding_id
    assert (lose(0).extent, lose(0, 1).extent) == (10, 20)


def test_an_accepted_hang_still_comes_before_an_ordinary_transaction():
    rows = [make("lso_pinned/pinned", severity="info"), HANG | {"status": "suppressed"}]
    ordinary, hang = map(Finding.from_row, rows)
    assert list_open_transactions([ordinary, hang]) == [hang, ordinary]


def test_a_grown_loss_names_its_group_and_its_new_record(output, accept, file):
    def store(night, first):
        count, run_id = 17 - first, f"n{night}"
        loss = make(
            "delivery/lost",
            finding_id="a" * 64,
            group_id="billing",
            extent=count,
            record_count=count,
        )
        output.write(loss, sequence=night, run_id=run_id)
        row = run_id, "a" * 64, "orders", 0, first, 16, count, "lost", True, True
        stored.replace_rows([row], AFFECTED_RANGE, str(output.root), run_id)

    store(1, first=10)
    assert accept("--all") == 0
    assert "billing" in file.read_text()
    assert "billing" in output.text.partition("File")[0]
    store(2, first=9)
    assert output.run("gate", f"--suppressions={file}") == 1
    assert has_facts(output.text, "Grown", "a" * 12, 8, 7, 1)
    assert output.run("show", "a" * 12) == 0
    assert has_facts(output.text, "Grown", 8, 7, 1, "n1", "orders-0 offset 9")

    store(1, first=10)  # No kept run has suppressed it now.
    assert output.run("show", "a" * 12) == 0
    assert UNKNOWN_RECORDS in output.text
    assert accept("--all") == 0
    assert "Grown" not in output.text


def lose(first, last, **changes):
    return AffectedRange.from_offsets("t", 0, first, last, Effect.LOST)._replace(**changes)


@pytest.mark.parametrize(
    ("accepted", "present", "new"),
    [
        ([lose(1, 3), lose(5, 8)], [lose(1, 8)], [lose(4, 4)]),
        ([lose(1, 7)], [lose(1, 7), lose(1, 1, partition=1)], [lose(1, 1, partition=1)]),
        ([lose(1, 7, is_exact=False)], [lose(1, 8)], []),
        ([lose(1, 7)], [lose(1, 8, is_exact=False)], []),
        ([lose(1, 6)], [lose(1, 7)], []),
        ([lose(1, 7)], [lose(2, 9)], []),
    ],
)
def test_new_offsets_need_proof(accepted, present, new):
    assert find_new_ranges(accepted, present, {"accepted_extent": 7, "extent": 8}) == new
