"""Tells the records that never arrived in a table from those whose rows were removed later.

`docs/reference/pipeline-tables.md` has the rules. Each source of evidence is a layer of offset ranges:

    lost        A comparison has found that these records lack their rows.
    held        The table has rows here, or the comparison has decided these offsets.
    earlier     An earlier run has found them missing. They keep the cause that it gave them.
    stand_in    They stand for the lost ones among several records with one id, of which some have left Kafka.
    record      They have left Kafka, but each offset of this topic has been a record.
    restart     A job that may drop records has skipped them with a new checkpoint.
    seen        Earlier runs have decided them, so each record had arrived unless it is in `earlier`.
    outdated    With `upserts`, their key has the row of an older record. No deletion explains that.
    removable   Their rows can have come and gone without a trace.
    revised     An earlier release has given them their cause (see `stored_causes`).
    overlooked  Like `removable`, but only for what that release did not count.
    had_N       The table had their rows just before removal N, except for those in `lacked_N`.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.account import ranges
from pipeline.applications.by_id.account.overlay import Zone, make_zones, overlay
from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.tables.table_zones import TableZones, divide_log
from pipeline.applications.by_id.fates import FaultCandidate, InputFate, RecordFault
from pipeline.applications.by_id.match.comparison import compare
from pipeline.applications.by_id.match.upserts.upserts import list_outdated
from pipeline.applications.by_id.read.tables.former_topics import NO_END
from pipeline.applications.by_id.read.tables.offsets import list_held_ranges
from pipeline.applications.by_id.read.tables.table_history import (
    MAX_VERSIONS,
    Removal,
    TableHistory,
    describe_removals,
    has_gone_back,
    read_history,
)
from pipeline.applications.by_id.read.tables.tables import WrongTable, hash_rows
from pipeline.earlier_releases.stored_causes import (
    has_outdated_causes,
    list_overlooked,
    make_guess_pattern,
)
from pipeline.model.keys import Partition
from pipeline.silver.run import ActiveRun
from pipeline.storage.tables.kept_rows import keep_records
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas import silver
from schemas.delivery import DELIVERY_RANGE, DeliveryObstacle, MissingCause

_RANGE = ["topic", "partition", "first_offset", "last_offset"]
_IS_MISSING = "lost OR stand_in OR (NOT held AND (earlier OR record OR restart))"
_IS_TENTATIVE = f"(lost AND lost_note.cause != '{MissingCause.NEVER_ARRIVED}')"
"""A record outside the copy may explain the missing row."""
_IS_OWED = f"(allows_deletes OR NOT {_IS_TENTATIVE})"
# Of several records with one id, the comparison cannot say which had arrived.
_HAD_ARRIVED = f"(seen AND NOT earlier AND {_IS_OWED} AND if(lost, lost_note.is_exact, record))"
_SETTLED_HERE = (
    MissingCause.NEVER_ARRIVED,
    MissingCause.MAYBE_REMOVED,
    MissingCause.TOPIC_RECREATED,
    MissingCause.OFFSET_SHARED,
    MissingCause.NEW_CHECKPOINT,
    *(cause for cause in MissingCause if cause.is_removal),
)
"""A range keeps these causes while it is missing. A later comparison can replace any other."""
_IS_EXPLAINED = f"""(earlier AND earlier_note.cause IS NOT NULL
    AND (NOT lost OR earlier_note.cause IN {tuple(cause.value for cause in _SETTLED_HERE)}))"""
_IS_REVISED = f"""(revised AND earlier AND earlier_note.cause IN (
    '{MissingCause.NEVER_ARRIVED}', '{MissingCause.TOPIC_RECREATED}', '{MissingCause.REPLACED}')) IS TRUE"""
_IS_UNDECIDED = f"(({_IS_REVISED}) OR (lost AND earlier AND earlier_note.cause <=> '{MissingCause.MAYBE_REMOVED}'))"
"""A version that the earlier run has not read may still show that these records had arrived."""
_CLIENT_CLOCK_MARGIN_MS = 86_400_000
"""A record's timestamp may be this far ahead, as when its producer takes local time for UTC."""


class MissingRows(NamedTuple):
    """What the tables of a pipeline lack.

    Attributes:
        ranges: Rows for `ranges.merge_ranges`, including those of earlier runs.
        has_merged_updates, is_log_unread: See `TableHistory`.
    """

    ranges: DataFrame
    has_merged_updates: bool
    is_log_unread: bool

    def has_removed_rows(self) -> bool:
        return not self.ranges.where("effect = 'removed'").isEmpty()


class _Case(NamedTuple):
    """The pieces that meet a condition get this cause, unless an earlier case has taken them."""

    condition: str
    cause: MissingCause
    removals: Sequence[Removal] = ()


def explain_missing_rows(
    run: ActiveRun, judgement: PipelineJudgement, result: DataFrame, hash_key: bytes
) -> MissingRows | None:
    """Takes the pipeline's rows of the comparison. Returns None if it has nothing to add. Raises `WrongTable`.

    It starts no Spark job unless the counts of the comparison show that rows are missing.
    """
    if not judgement.windows.tables:
        return None
    zones = {log.key: divide_log(judgement, log) for log in judgement.windows.inputs}
    explanation = _Explanation(run, judgement, zones, hash_key)
    return explanation.make(result) if explanation.has_evidence() else None


class _Explanation:
    def __init__(
        self,
        run: ActiveRun,
        judgement: PipelineJudgement,
        zones: dict[Partition, TableZones],
        hash_key: bytes,
    ) -> None:
        self._run = run
        self._judgement = judgement
        self._windows = judgement.windows
        self._entry = judgement.windows.entry
        self._zones = zones
        self._everything = dict.fromkeys(zones, range(NO_END))
        self._hash_key = hash_key
        self._layers: dict[str, DataFrame | Zone] = {}
        versions = self._windows.earlier.decided_versions
        self._is_other_table = bool(versions and has_gone_back(self._windows.tables, versions))
        self._decided_versions = None if self._is_other_table else versions
        self._losses = [part for part in judgement.proven if part.total.fate == RecordFault.LOST]
        self._has_history = any(table.version is not None for table in self._windows.tables)
        self._revised = {
            key: range(NO_END)
            for key, row in self._windows.earlier.inputs.items()
            if self._has_history and has_outdated_causes(row)
        }
        self._forgotten: Zone = {}

    def has_evidence(self) -> bool:
        """Whether anything but this run's comparison has something to say about missing rows."""
        earlier_rows = self._windows.earlier.all_inputs.values()
        if any(row.lost_count or row.removed_count or row.topic_generation for row in earlier_rows):
            return True
        if any(zones.may_lack_rows for zones in self._zones.values()):
            return True
        if not self._losses:
            return False
        first_lost: dict[Partition, int] = {}
        for total in (part.total for part in self._losses):
            first_lost[total.key] = min(total.first_offset, first_lost.get(total.key, NO_END))
        was_seen = any(offset < self._zones[key].seen.stop for key, offset in first_lost.items())
        has_predecessor = self._windows.formers or self._is_other_table
        if was_seen or has_predecessor or self._entry.deletes == "allowed":
            return True
        history = self._read_history(first_lost)
        return bool(history.removals or history.gaps or history.is_log_unread)

    @property
    def _may_repeat_older_ids(self) -> bool:
        """Whether a record may stand for an id whose first record has left Kafka, and whose row was erased."""
        return self._entry.deduplicates and any(log.start for log in self._windows.inputs)

    def make(self, result: DataFrame) -> MissingRows:
        earlier = self._read_earlier_ranges()
        self._add_evidence(result, earlier.where("is_present"))
        unseen = self._find_new_damage()
        history = self._read_history(unseen)
        has_news = bool(unseen) or self._has_blind_spots
        needs_versions = (
            any(offset < NO_END for offset in unseen.values())
            or (has_news and not all(removal.is_selective for removal in history.removals))
            or (self._has_blind_spots and self._entry.deletes != "allowed")
        )
        examined = self._add_older_versions(history.removals if needs_versions else ())
        unexamined = [removal for removal in history.removals if removal not in examined]
        cases = self._list_cases(history, examined, unexamined)
        corrections = self._list_corrections(history, unexamined)
        of_other_logs = earlier.where("NOT is_present AND effect IN ('lost', 'removed')")
        rows = self._classify(cases, corrections, examined).union(
            of_other_logs.select(ranges.COLUMNS)
        )
        return MissingRows(keep_records(rows), history.has_merged_updates, history.is_log_unread)

    def _get_zone(self, get_offsets: Callable[[TableZones], range]) -> Zone:
        return {key: get_offsets(zones) for key, zones in self._zones.items()}

    def _make_frame(self, zone: Zone) -> DataFrame:
        return make_zones(self._run.spark, {"": zone}).select(_RANGE)

    def _list_generations(self) -> DataFrame:
        formers = self._windows.formers
        rows = [(*key, formers[key].generation if key in formers else 0) for key in self._zones]
        ddl = "topic string, partition int, topic_generation int"
        return F.broadcast(make_local_frame(self._run.spark, rows, ddl))

    def _read_earlier_ranges(self) -> DataFrame:
        """`is_present` is false for the ranges of a former topic, and of a partition that this run lacks."""
        present = self._list_generations().withColumn("is_present", F.lit(True))
        return (
            self._windows.earlier.read(self._run, self._entry, DELIVERY_RANGE)
            .fillna({"topic_generation": 0})
            .join(present, ["topic", "partition", "topic_generation"], "left")
            .fillna({"is_present": False})
        )

    def _add_evidence(self, result: DataFrame, earlier: DataFrame) -> None:
        """Adds the layers that need no history."""
        note = F.struct("cause", "operations", "is_exact").alias("note")
        lost = ranges.select_proven(result, [(*self._entry.key, part) for part in self._losses])
        if any(zones.once_pending for zones in self._zones.values()):
            lost = lost.unionByName(self._compare_once_pending(), allowMissingColumns=True)
        held = self._make_frame(self._get_zone(lambda zones: zones.compared))
        held = held.union(result.where(F.col("fate") == InputFate.REPAIRED.value).select(_RANGE))
        if offsets := self._windows.offsets:
            held = held.union(list_held_ranges(offsets.blocks, self._entry.outputs_per_input.min))
        missing = earlier.where("effect IN ('lost', 'removed', 'unchecked')")
        restart = self._make_frame(self._get_zone(lambda zones: zones.restart))
        if not self._entry.outputs_per_input.min:
            # A single row shows that the range was processed, because the job may have dropped the other records.
            restart = _keep_untouched(restart, held)
            is_lost = F.col("effect") == "lost"
            missing = missing.where(~is_lost).union(_keep_untouched(missing.where(is_lost), held))
        self._layers |= {
            "lost": lost.select(*_RANGE, note),
            "held": held,
            "earlier": missing.select(*_RANGE, note),
            "stand_in": self._select_unconfirmed(earlier),
            "aborted": earlier.where("effect = 'aborted'").select(_RANGE),
            "restart": restart,
            "allows_deletes": self._everything if self._entry.deletes == "allowed" else {},
            "record": self._get_zone(lambda zones: zones.records),
            "seen": self._get_zone(lambda zones: zones.seen),
            "revised": self._revised,
        }
        if self._may_repeat_lost_ids(earlier):
            self._forgotten = self._get_zone(lambda zones: zones.seen)
            self._layers["seen"] = {}

    def _select_unconfirmed(self, earlier: DataFrame) -> DataFrame | Zone:
        """The row of a candidate that retention has deleted would pass for the missing one, and end its loss."""
        rows = self._windows.earlier.inputs.values()
        if not (self._entry.compares_ids and any(row.candidate_count for row in rows)):
            return {}
        if not self._has_left_input(earlier.where(F.col("effect") == FaultCandidate.LOST.value)):
            return {}
        return earlier.where("effect = 'lost' AND NOT is_exact").select(_RANGE)

    def _has_left_input(self, spans: DataFrame) -> bool:
        starts = {log.key: log.start for log in self._windows.inputs}
        firsts = spans.groupBy("topic", "partition").min("first_offset")
        return any(
            first < starts[Partition(topic, number)] for topic, number, first in firsts.collect()
        )

    def _may_repeat_lost_ids(self, earlier: DataFrame) -> bool:
        """Whether a lost record has left the copy. Its duplicate then takes its place, and had no row either."""
        with_losses = {
            key for key, row in self._windows.earlier.all_inputs.items() if row.lost_count
        }
        if not (self._entry.deduplicates and with_losses):
            return False
        if with_losses - {log.key for log in self._windows.inputs} or self._windows.formers:
            return True
        return self._has_left_input(earlier.where("effect = 'lost'"))

    def _compare_once_pending(self) -> DataFrame:
        """Compares the table with the batches that the earlier run has stored."""
        stored = self._run.tables.open_other(self._windows.earlier.run_id or "")
        replicas = stored.read(silver.REPLICA, ["topic", "partition", "replica_id", "is_replayed"])
        ids = {
            Partition(row["topic"], row["partition"]): row["replica_id"]
            for row in replicas.to_pylist()
            if row["is_replayed"]
        }
        request = self._judgement.request
        inputs = [
            window._replace(replica_id=ids[window.key], read=offsets, due=offsets)
            for window in request.inputs
            if (offsets := self._zones[window.key].once_pending) and window.key in ids
        ]
        earlier_run = self._run._replace(tables=stored)
        result = compare(earlier_run, [request._replace(inputs=inputs)], self._hash_key)
        lost = result.where(F.col("fate") == RecordFault.LOST.value).select(*_RANGE, "is_exact")
        return keep_records(lost.withColumn("cause", F.lit(MissingCause.NEVER_ARRIVED.value)))

    def _find_new_damage(self) -> dict[Partition, int]:
        """Returns the partitions with newly missing rows, each with the first that no earlier run has seen."""
        if not self._has_history:
            return {}
        rows = (
            overlay(self._run.spark, self._layers)
            .where(f"({_IS_MISSING}) AND (NOT {_IS_EXPLAINED} OR {_IS_UNDECIDED})")
            .groupBy("topic", "partition")
            .agg(
                F.expr(
                    f"min(if({_HAD_ARRIVED} OR NOT {_IS_OWED}, {NO_END}, first_offset)) AS first_unseen"
                )
            )
        )
        return {Partition(row.topic, row.partition): row.first_unseen for row in rows.collect()}

    def _read_history(self, unseen: dict[Partition, int]) -> TableHistory:
        """Reads as much as can explain the newly missing rows."""
        tables = self._windows.tables
        after = self._decided_versions
        # A row that was pending in the earlier run may have been removed before that run.
        was_pending = any(offset < self._zones[key].new_from for key, offset in unseen.items())
        if was_pending or (unseen and self._may_repeat_older_ids):
            after = None
        history = read_history(tables, after, is_upserted=self._entry.upserts)
        formers = self._windows.formers
        if not formers.keys() >= self._zones.keys():
            return history

        def is_of_present_topics(removal: Removal) -> bool:
            return any(removal.follows(former.versions) for former in formers.values())

        return history._replace(
            removals=list(filter(is_of_present_topics, history.removals)),
            gaps=list(filter(is_of_present_topics, history.gaps)),
        )

    @property
    def _has_blind_spots(self) -> bool:
        """Whether rows are gone that only an older version may be able to name."""
        return any(
            zones.vanished_count and zones.uncompared and not zones.records
            for zones in self._zones.values()
        )

    def _add_older_versions(self, removals: Sequence[Removal]) -> Sequence[Removal]:
        """Returns the newest removals, as far back as the versions before them can be read."""
        examined: list[Removal] = []
        # A job's many MERGEs must not crowd out the one that says that it has deleted rows.
        chosen = sorted(removals, key=lambda removal: not removal.is_reported)[:MAX_VERSIONS]
        for removal in sorted(chosen, key=removals.index):
            try:
                had, lacked = self._read_before(removal)
            except WrongTable as error:
                if error.obstacle is not DeliveryObstacle.NO_MATCH:
                    break  # VACUUM has deleted its files. `_list_cases` allows for the rest.
                had = lacked = {}
            self._layers[f"had_{len(examined)}"] = had
            self._layers[f"lacked_{len(examined)}"] = lacked
            examined.append(removal)
        return examined

    def _read_before(self, removal: Removal) -> tuple[DataFrame | Zone, DataFrame | Zone]:
        tables = self._windows.open_version(removal.table_number, removal.version - 1)
        if self._windows.offsets:
            blocks = self._windows.read_offsets(tables).blocks
            return list_held_ranges(blocks, self._entry.outputs_per_input.min), {}
        request = self._judgement.request._replace(row_hashes=hash_rows(tables, self._hash_key))
        result = compare(self._run, [request], self._hash_key)
        lacking = [RecordFault.LOST.value, InputFate.BEFORE_START.value]
        lacked = result.where(F.col("fate").isin(lacking)).select(_RANGE)
        return {window.key: window.due for window in request.inputs}, lacked

    def _list_cases(
        self, history: TableHistory, examined: Sequence[Removal], unexamined: Sequence[Removal]
    ) -> list[_Case]:
        formers = self._windows.formers
        is_complete = history.is_complete_after(self._decided_versions)
        recent = [removal for removal in unexamined if removal.follows(self._decided_versions)]
        untraced = self._list_untraced(history, unexamined)
        keys = self._windows.selection.keys if self._windows.selection else None
        self._layers |= {
            "outdated": {} if keys is None else list_outdated(keys),
            "oldest": self._get_zone(lambda zones: zones.oldest),
            "first_look": self._get_zone(lambda zones: zones.first_look),
            "removable": self._find_removable(history, untraced),
            "skipped": {key: range(former.skipped_end) for key, former in formers.items()},
            "shared": {key: former.shared for key, former in formers.items()},
        }
        cases = [
            _Case(
                _format_had_row(number),
                _choose_cause([removal]),
                [removal],
            )
            for number, removal in enumerate(examined)
        ]
        if self._is_other_table:
            cases.append(_Case(_HAD_ARRIVED, MissingCause.REPLACED))
        elif is_complete and not recent:
            if self._may_repeat_older_ids and history.removals:
                cases.append(_Case(_HAD_ARRIVED, _choose_cause(history.removals), history.removals))
            cases.append(_Case(f"{_HAD_ARRIVED} AND NOT outdated", MissingCause.REPLACED))
        elif recent:
            cases.append(_Case(_HAD_ARRIVED, _choose_cause(recent), recent))
        else:
            cases.append(_Case(f"{_HAD_ARRIVED} AND oldest", MissingCause.EXPIRED))
            cases.append(_Case(_HAD_ARRIVED, MissingCause.VANISHED))
        is_gap = "record AND NOT lost AND NOT earlier"
        # A table is often older than its history, and may have dropped its oldest rows long ago.
        may_be_expired = f"first_look AND (removable OR (oldest AND NOT {is_complete}))"
        is_excused = f"({may_be_expired}) OR (removable AND allows_deletes)"
        return [
            *cases,
            _Case(f"{is_gap} AND ({is_excused})", MissingCause.UNKNOWN),
            _Case(
                is_gap,
                MissingCause.PASSED_UNSEEN,
                [removal for removal in untraced if removal not in history.gaps],
            ),
            _Case("restart", MissingCause.NEW_CHECKPOINT),
            _Case("skipped AND shared", MissingCause.OFFSET_SHARED),
            _Case(f"removable AND NOT {_IS_TENTATIVE}", MissingCause.MAYBE_REMOVED, untraced),
            _Case("skipped", MissingCause.TOPIC_RECREATED),
        ]

    def _list_untraced(self, history: TableHistory, unexamined: Sequence[Removal]) -> list[Removal]:
        """Returns all that can have removed rows which no older version has shown."""
        if self._entry.upserts and self._entry.deletes != "allowed":
            # These are the job's own writes.
            unexamined = [removal for removal in unexamined if removal.operation != "MERGE"]
        return [*unexamined, *history.gaps]

    def _find_removable(self, history: TableHistory, untraced: Sequence[Removal]) -> Zone:
        """Returns the offsets whose rows can have come and gone without a trace."""
        if self._is_other_table:
            return self._everything  # The history of the former table is gone.
        if not history.has_all_tables:
            if self._entry.deletes == "allowed":
                return self._everything
            if not untraced:
                return self._forgotten
        return self._find_read_before(untraced)

    def _find_read_before(self, removals: Sequence[Removal]) -> Zone:
        """Returns the offsets that can have had a row by the last of some removals."""
        if not removals:
            return {}
        if self._may_repeat_older_ids:
            return self._everything
        windows = self._windows
        time_ms = max(removal.time_ms for removal in removals)
        unread = windows.timeline.find_unread_at(time_ms)
        # A checkpoint keeps only its last batches, and the cleaner only the last commits.
        unwritten = windows.logs.find_ends_at(windows.inputs, time_ms + _CLIENT_CLOCK_MARGIN_MS)
        is_recent = any(removal.follows(self._decided_versions) for removal in removals)
        return {
            key: range(
                min(
                    unread.get(key, NO_END), unwritten[key], NO_END if is_recent else zones.new_from
                )
            )
            for key, zones in self._zones.items()
        }

    def _list_corrections(
        self, history: TableHistory, unexamined: Sequence[Removal]
    ) -> list[_Case]:
        """Takes the proof from the causes of an earlier release that no older version can decide."""
        if not self._revised:
            return []
        versions = self._decided_versions
        overlooked = list_overlooked(self._list_untraced(history, unexamined), versions)
        self._layers["overlooked"] = self._find_read_before(overlooked)
        is_overlooked = "overlooked"
        if self._entry.by:
            # Without its record, an older version does not show whether an id had a row.
            overlooked = list_overlooked(self._list_untraced(history, history.removals), versions)
            self._layers["overlooked_id"] = self._find_read_before(overlooked)
            is_overlooked = "if(lost, overlooked, overlooked_id)"
        was_replaced = f"earlier_note.cause = '{MissingCause.REPLACED}'"
        is_guess = f"earlier_note.operations RLIKE r'{make_guess_pattern(history)}'"
        is_unexplained = f"earlier_note.operations IS NULL AND {is_overlooked}"
        return [
            _Case(
                f"NOT {was_replaced} AND {is_overlooked}", MissingCause.MAYBE_REMOVED, overlooked
            ),
            _Case(
                f"{was_replaced} AND ({is_guess} OR ({is_unexplained}))",
                MissingCause.DELETED_OR_REPLACED,
                [*history.removals, *history.gaps],
            ),
        ]

    def _classify(
        self, cases: Sequence[_Case], corrections: Sequence[_Case], examined: Sequence[Removal]
    ) -> DataFrame:
        self._layers["uncompared"] = self._get_zone(lambda zones: zones.uncompared)
        is_missing = F.expr(_IS_MISSING)
        for number, removal in enumerate(examined):
            if self._decided_versions and removal.follows(self._decided_versions):
                is_missing |= F.expr(f"uncompared AND had_{number} AND NOT held AND NOT aborted")
        is_exact = F.expr(
            "CASE WHEN lost THEN lost_note.is_exact WHEN earlier THEN earlier_note.is_exact ELSE NOT restart END"
        )
        had_row = " OR ".join(map(_format_had_row, range(len(examined)))) or "false"
        keeps_cause = f"{_IS_EXPLAINED} AND NOT ({_IS_UNDECIDED} AND ({had_row}))"
        kept_note = F.col("earlier_note")
        for case in corrections:
            is_corrected = F.expr(f"({_IS_REVISED}) AND NOT outdated AND {case.condition}")
            kept_note = F.when(is_corrected, self._make_note(case, is_exact)).otherwise(kept_note)
        note = F.when(F.expr(keeps_cause), kept_note)
        for case in cases:
            condition = case.condition
            if case.cause.can_be_allowed or case.cause is MissingCause.MAYBE_REMOVED:
                condition = f"({condition}) AND NOT outdated"
            note = note.when(F.expr(condition), self._make_note(case, is_exact))
        note = note.when(F.col("lost"), F.col("lost_note")).otherwise(
            self._make_note(_Case("", MissingCause.NEVER_ARRIVED), is_exact)
        )
        pieces = overlay(self._run.spark, self._layers).where(is_missing).withColumn("note", note)
        if self._entry.deletes == "allowed":
            # Markers divide these rows into a range for each transaction, and those would pile up.
            allowed = [cause.value for cause in MissingCause if cause.can_be_allowed]
            pieces = pieces.where(F.expr("lost OR record") | ~F.col("note.cause").isin(allowed))
        effects = ", ".join(f"'{cause}', '{cause.effect}'" for cause in MissingCause)
        return (
            pieces.select(*_RANGE, "note.*")
            .join(self._list_generations(), ["topic", "partition"])
            .withColumn("effect", F.expr(f"map({effects})[cause]"))
            .withColumn("group_id", F.lit(self._entry.name))
            .withColumn("output", F.lit(self._entry.output_name))
            .withColumn("field", F.expr("string(NULL)"))
            .select(ranges.COLUMNS)
        )

    def _make_note(self, case: _Case, is_exact: Column) -> Column:
        operations = describe_removals(case.removals, self._windows.tables)
        return F.struct(
            F.lit(case.cause.value).alias("cause"),
            F.lit(operations).cast("string").alias("operations"),
            is_exact.alias("is_exact"),
        )


def _format_had_row(removal_number: int) -> str:
    return f"had_{removal_number} AND NOT lacked_{removal_number} AND {_IS_OWED}"


def _choose_cause(removals: Sequence[Removal]) -> MissingCause:
    """One of these has removed the rows."""
    if all(removal.is_selective for removal in removals):
        return MissingCause.DELETED
    if all(removal.is_replacement for removal in removals):
        return MissingCause.REPLACED
    return MissingCause.DELETED_OR_REPLACED


def _keep_untouched(candidates: DataFrame, held: DataFrame) -> DataFrame:
    overlaps = """topic = held_topic AND partition = held_partition
        AND first_offset <= held_last_offset AND held_first_offset <= last_offset"""
    renamed = held.toDF(*(f"held_{name}" for name in _RANGE))
    return candidates.join(renamed, F.expr(overlaps), "left_anti")
