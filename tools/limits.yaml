# The rows of two tables in docs/concepts/limits.md. After a change, run python -m tools.generate.

Limit:
  removed_history:
    counts: Partitions whose older history was deleted, compacted or not copied
    unnoticed: Duplicates, gaps, writes of an old epoch and missing markers in that part
    remedy: '[Audit every night](../guides/nightly.md) into the same output, which [remembers what was
      proven](proofs.md).'
  old_markers:
    counts: Markers that are older than the complete history of their coordinator or partition, or that
      the cleaner has emptied
    unnoticed: A marker that differs from its decision, and writes outside a transaction
    remedy: '[Audit every night](../guides/nightly.md) into the same output, so that markers are checked
      before compaction.'
  untyped_markers:
    counts: Markers in a dump text whose type is neither printed nor shown by their checksum
    unnoticed: A wrong outcome
    remedy: Dump the segments with `--deep-iteration`.
  foreign_lines:
    counts: Lines in or after a dump that are neither the tool's nor a known error
    unnoticed: Any fault in batches that a failed command did not print
    remedy: Read these lines. If one is an error, dump again.
  new_markers:
    counts: Markers that may be newer than the copied log of their coordinator
    unnoticed: A marker that differs from its decision
    remedy: Audit a later copy.
  markers_without_coordinator:
    counts: Markers whose partition of `__transaction_state` is not in the copy
    unnoticed: A marker that differs from its decision
    remedy: '[Copy](../guides/copying.md) all brokers.'
  log_ends:
    counts: Partitions that may have grown while the logs were read
    unnoticed: A marker that is missing from [the last 31 seconds](how-it-works.md#what-counts-as-evidence),
      and a committed offset beyond the log end
    remedy: Audit a later copy, or one of stopped brokers.
  stale_replicas:
    counts: Partitions of which no copied replica is shown to have been in sync
    unnoticed: Everything that only the leader has
    remedy: Copy all brokers, with `__cluster_metadata`.
  assumed_in_sync:
    counts: Partitions of running brokers that were copied without `__cluster_metadata`, if nothing suggests
      a missing broker
    unnoticed: That the replica is [a lagging follower](#known-weaknesses)
    remedy: Copy all brokers with `__cluster_metadata`, or [audit the running cluster](../guides/fetch.md).
  unasked_coordinators:
    counts: Partitions of `__consumer_offsets` that have records, but no usable answers of their coordinator
    unnoticed: That a coordinator [serves another offset](../detectors/served_offset.md) than its log
      has
    remedy: Audit the running cluster. That needs Kafka 3.0 or newer, and a coordinator that does not
      move meanwhile.
  uncompared_offsets:
    counts: Committed offsets that could not be compared with what their coordinator serves
    unnoticed: That the coordinator serves a wrong offset to this group
    remedy: Check that the Kafka user has Describe on the group. If the group was committing or its coordinator
      was loading, audit again.
  possible_skips:
    counts: Declared groups with a [`possible_skip`](../detectors/consumer_history.md)
    unnoticed: Records that were deleted before the group read them
    remedy: Audit every night, or give the consumer's log to `show --from`.
  without_idempotence:
    counts: Batches without a producer id, in your topics that have no rule `unique`
    unnoticed: Duplicates from retries
    remedy: Add [the rule `unique`](../guides/ci.md#2-say-what-the-topics-must-hold).
  other_repeats:
    counts: With `deep`, your partitions that have no rule `unique`
    unnoticed: Duplicates within a session, or in another order
    remedy: Add [the rule `unique`](../guides/ci.md#2-say-what-the-topics-must-hold).
  late_writes:
    counts: COMMIT markers before transaction version 2, in topics that use `CreateTime`
    unnoticed: A late write that became part of the next transaction
    remedy: Use transaction version 2, but see [its defects](../reference/defects.md#choose-a-release).
      With `LogAppendTime`, the audit reports [`swallowed`](../detectors/write_outside_transaction.md).
  sequence_restarts:
    counts: Batches that begin at sequence 0 again in the same epoch, with another checksum
    unnoticed: A duplicate of a producer's first batch, in a topic that uses `LogAppendTime`
    remedy: Compare the records at the finding `sequence_gap/reset` with the producer's first ones.
  transaction_indexes:
    counts: Replicas with aborts that were not looked up in `.txnindex`. One replica of each partition
      is checked, and on a running broker only the part that can no longer change.
    unnoticed: That this replica serves aborted records
    remedy: Copy that broker after a clean stop, and audit it alone.
  served_aborts:
    counts: Fetched partitions with transactions that lack their marker or [the broker's list of aborts](../reference/inputs.md#the-aborts-that-brokers-list)
    unnoticed: That consumers get aborted records, or miss committed ones
    remedy: When the transactions have ended, audit the running cluster with `--read-all`. For `__consumer_offsets`,
      fetch into a new copy.
  earlier_served_aborts:
    counts: Fetched partitions with transactions that only an earlier fetch or night has read
    unnoticed: That consumers now get aborted records or miss committed ones, after damage to an index
      or a change of leader
    remedy: Audit the running cluster with `--read-all`. For `__consumer_offsets`, fetch into a new copy.

DoubtKind:
  may_hang:
    meaning: A transaction is open, and the input does not show whether it hangs. For example, only a
      client's timestamps show its age, its coordinator's log is missing or outdated, or that coordinator's
      clock was set back.
    remedy: '**Do not abort it yet.** Take the step that the message names. Usually, you run [`blocked`](../guides/abort.md),
      or [audit a second copy](../guides/copying.md#if-the-audit-says-that-a-transaction-may-hang) of
      all brokers into the same output.'
  no_answer:
    meaning: The cluster's answers left a question open. For example, a broker did not answer, a permission
      is missing, topics may be hidden, or a transaction hangs only on a follower.
    remedy: '**Do not abort a transaction that hangs only on a follower**, but take the steps in the message.
      If a broker did not answer, check it and repeat the command. If a permission is missing, use [`--scope
      topics`](../guides/team.md), or [select the topics](../reference/permissions.md#permissions-on-some-topics-only)
      that you may read. Or grant [the permissions](../reference/permissions.md), but first check whether
      a new ACL [can lock others out](../reference/permissions.md#clusters-that-allow-everyone-by-default).'
  fetch_failed:
    meaning: The cluster did not deliver a partition.
    remedy: Check that it has a leader, and that your user may read it. Then repeat the command, which
      [continues the copy](../reference/inputs.md#when-a-copy-is-complete). If you may not read Kafka's
      internal topics, use [`--scope topics`](../guides/team.md).
  no_log:
    meaning: The input holds no readable log, or only empty segments.
    remedy: Check that `--input` names the brokers' log directories, and that the `.log` files were copied
      with their contents.
  missing_broker:
    meaning: The copy lacks a broker, and no copied broker has some of its partitions.
    remedy: '[Copy](../guides/copying.md) the log directories of every broker.'
  absent_partition:
    meaning: The copy lacks a partition of a transaction that was decided, but not completed.
    remedy: Copy a broker that has this partition, or run [`blocked`](../guides/abort.md).
  missing_piece:
    meaning: The copy lacks a partition or a part of its log, or mixes two copies. Or compacted records
      have no COMMIT marker.
    remedy: Copy the partition again, into [an empty folder](../guides/copying.md#whole-copies). If compacted
      records still lack their marker, the log has lost their outcome.
  missing_txn_index:
    meaning: A segment has an ABORT marker, but its `.txnindex` file is missing or empty.
    remedy: Copy that file again. If the broker lacks it too, `read_committed` consumers get aborted records.
  leftover_segment:
    meaning: A segment may be left over from an earlier copy, so its broker's indexes and snapshots were
      not checked.
    remedy: Copy that broker again, into [an empty folder](../guides/copying.md#whole-copies).
  unread_file:
    meaning: A file [could not be read or was changed in transfer](../reference/inputs.md#what-keeps-a-run-from-passing),
      or holds data that is [too large or of an unknown format](#sizes).
    remedy: Fix the cause that the message names. If a transfer changed the file, copy it again inside
      a tar archive. If a fetched log is damaged, delete its partition's folder from the copy, and fetch
      again.
  needs_dump:
    meaning: A text is a shortened, filtered or edited dump, or does not name its partition.
    remedy: Audit the log files, or complete dumps.
  tool_table:
    meaning: A text is a table that another Kafka tool printed.
    remedy: Give it to `show --from`.
  damage:
    meaning: A part of a log is damaged, and could not be read.
    remedy: Copy the file again. If it is still damaged, follow the advice of its [`damaged_log`](../detectors/damaged_log.md)
      finding.
  clocks_differ:
    meaning: Markers could not be compared with their decisions, because the brokers' clocks differ or
      jump.
    remedy: Set `clock_skew_ms` to [the value that the message names](clocks.md#if-the-audit-says-that-clocks-differ),
      and synchronise the clocks.
  replicas_may_differ:
    meaning: A replica [may have missed a marker](../reference/hangs.md#replicas-of-compacted-logs), or
      lacks records between two of its files.
    remedy: If the message points to a replica's files, copy that broker again. Otherwise run `show` for
      the finding. [Do not abort the transaction or rebuild a replica](../reference/hangs.md#what-the-advice-allows)
      because of this doubt.
  may_be_truncated:
    meaning: A [truncation](../reference/truncation.md) may have taken records. But the replica may be
      out of sync, or no run has read them.
    remedy: If the replica may be out of sync, audit the running cluster or a copy of all brokers. Otherwise
      look up the truncated offsets in the brokers' server logs, and from now on audit each fetch into
      the same output.
  unproven_fault:
    meaning: An [unproven finding](../reference/gate.md#unproven-findings) would fail the run if it were
      proven.
    remedy: Follow the steps that `show` prints for the finding. Only if the fault is ruled out or repaired,
      [suppress the finding](../reference/gate.md#accept-a-known-finding).
  unproven_count:
    meaning: The count of a declared application differs from its declaration [after a compaction](../reference/counts.md#after-a-compaction).
    remedy: Check whether the group's offsets were reset on purpose. Only if the difference is intended
      or repaired, [suppress the finding](../reference/gate.md#accept-a-known-finding).
  unproven_skip:
    meaning: A [declared group](../reference/groups.md#declared-groups) may have skipped records, or its
      input may have been deleted before it was read.
    remedy: Follow the steps that `show` prints for the finding. Only if the skip is ruled out, intended
      or repaired, [suppress the finding](../reference/gate.md#accept-a-known-finding).
  unproven_stall:
    meaning: By their timestamps, records have waited for a [pipeline](../reference/pipelines.md#findings-of-a-pipeline)
      for longer than its `max_pause`.
    remedy: Check that the pipeline is running. If such pauses are normal, raise `max_pause`.
  uncounted_application:
    meaning: A declared application [could not be counted](../reference/counts.md#when-a-count-is-unknown),
      a pipeline [could not be compared](../reference/pipelines.md#findings-of-a-pipeline), or a Spark
      job [was not checked](../reference/groups.md#checkpoints-that-are-not-checked).
    remedy: Check its declaration, and that the copy has [what it needs](../guides/declared-applications.md#2-run-the-audit).
      For a table, check that [Spark can read it](../guides/lake-tables.md#3-run-the-audit).
  store_not_checked:
    meaning: A Kafka Streams store of `--state-dir` could not be checked.
    remedy: Look up [its status](../reference/streams.md#stores-that-are-not-checked).
  retention_gap:
    meaning: Records were deleted before any run had read them.
    remedy: These records can no longer be checked. Audit more often, or retain the topic for longer.
      If such gaps are intended, name the topic in [`accept_gaps`](../reference/incremental.md#gaps).
  expired_rows:
    meaning: A check needed the rows of [a run that has expired](../reference/incremental.md#expired-runs).
    remedy: Audit with `--read-all`, and keep more runs.
  lost_proof:
    meaning: An earlier finding cannot be checked, because its records, or the broker that showed it,
      are not in the copy.
    remedy: Audit a current copy of all brokers. If the evidence is gone and you have dealt with the fault,
      [suppress the finding](../reference/gate.md#accept-a-known-finding).
  unusable_proofs:
    meaning: The [proofs of earlier runs](proofs.md#when-proofs-cannot-be-used) were lost, or have another
      redaction key.
    remedy: If the key differs, give the earlier `AUDIT_REDACT_KEY` or `redact_key_file`. Lost proofs
      were rebuilt from the kept findings, so the next run can pass, but may know less.
  finding_limit:
    meaning: The logs have [more faults than become findings](#very-many-faults).
    remedy: Deal with the reported faults. For a complete result about the other topics, audit them with
      `--topics`.
  unmet_requirement:
    meaning: A detector in `gate.require` could not check everything, or findings that could fail your
      gate [were left out](#very-many-faults). Or `gate` got a declaration that the audit did not have.
    remedy: Audit again with what the message names, or change the gate.
  not_read_again:
    meaning: A [separate step](../reference/operations.md#checks-that-read-the-logs-again) could not read
      the records for `deep` or `gate.records`.
    remedy: Run a single `audit`. If the files were changed after `ingest`, you can instead repeat all
      steps with an input that stays unchanged.
  no_detector_ran:
    meaning: The run stopped before the detectors.
    remedy: Run [the remaining steps](../guides/steps.md), or a whole audit.
  unfinished_audit:
    meaning: The newest audit did not finish.
    remedy: Repeat it. To check an older run instead, give `--run-id`.
  unspecified:
    meaning: Another release stored the doubt without a kind that this one knows.
    remedy: Read its message.
