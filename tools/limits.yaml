# The rows of two tables in docs/concepts/limits.md. After a change, run python -m tools.generate.

Limit:
  removed_history:
    counts: Partitions whose older history was deleted, compacted or not copied
    unnoticed: Any fault in that part
    remedy: '[Audit every night](../guides/nightly.md) into the same output.'
  old_markers:
    counts: Markers whose history was deleted or compacted
    unnoticed: A wrong marker, and writes outside a transaction
    remedy: Audit every night.
  untyped_markers:
    counts: Markers whose type a dump does not show
    unnoticed: A wrong outcome
    remedy: Dump with `--deep-iteration`.
  foreign_lines:
    counts: Unknown lines in a dump
    unnoticed: Batches that a failed command did not print
    remedy: If one is an error, dump again.
  new_markers:
    counts: Markers that may be newer than their coordinator's log
    unnoticed: A wrong marker
    remedy: Audit a later copy.
  markers_without_coordinator:
    counts: Markers whose coordinator's log was not copied
    unnoticed: A wrong marker
    remedy: '[Copy](../guides/copying.md) all brokers.'
  log_ends:
    counts: Partitions that may have grown during the copy
    unnoticed: A missing marker in [the last 31 seconds](how-it-works.md#what-counts-as-evidence), and
      a committed offset beyond the end
    remedy: Audit a later copy, or one of stopped brokers.
  stale_replicas:
    counts: Partitions without a copied replica that is known to be in sync
    unnoticed: Everything that only the leader has
    remedy: Copy all brokers, with `__cluster_metadata`.
  assumed_in_sync:
    counts: Partitions of running brokers, copied without `__cluster_metadata`
    unnoticed: That the replica is a lagging follower
    remedy: Copy all brokers, with `__cluster_metadata`.
  unasked_coordinators:
    counts: Partitions of `__consumer_offsets` without answers of their coordinator
    unnoticed: '[A wrongly served offset](../detectors/served_offset.md)'
    remedy: Audit the running cluster (Kafka 3.0 or newer) while no coordinator moves.
  uncompared_offsets:
    counts: Committed offsets that were not compared with their coordinator's answer
    unnoticed: A wrongly served offset
    remedy: Check that you have Describe on the group, and audit again.
  possible_skips:
    counts: Declared groups with a [`possible_skip`](../detectors/consumer_history.md)
    unnoticed: Records that were deleted or passed over before the group read them
    remedy: Audit every night, or give the consumer's log to `show --from`.
  without_idempotence:
    counts: Batches without a producer id
    unnoticed: Duplicates from retries
    remedy: Add [the rule `unique`](../guides/ci.md#2-say-what-the-topics-must-hold).
  other_repeats:
    counts: With `deep`, partitions without the rule `unique`
    unnoticed: Duplicates within a session, or in another order
    remedy: Add that rule.
  late_writes:
    counts: COMMIT markers before transaction version 2, in topics that use `CreateTime`
    unnoticed: A late write that joined the next transaction
    remedy: Use `LogAppendTime`, or transaction version 2 (see [its defects](../reference/defects.md#choose-a-release)).
  sequence_restarts:
    counts: Batches that begin at sequence 0 again in one epoch
    unnoticed: A duplicate of the first batch, with `LogAppendTime`
    remedy: Compare the records at `sequence_gap/reset` with the producer's first ones.
  unordered_epochs:
    counts: New epochs of a producer without transactions whose timestamps do not rise, or are `LogAppendTime`
    unnoticed: Records that it sent again in the new epoch
    remedy: 'Audit with `deep: true`.'
  transaction_indexes:
    counts: Replicas whose `.txnindex` was not fully checked, for example on a running broker
    unnoticed: That this replica serves aborted records
    remedy: Copy that broker after a clean stop, and audit it alone.
  served_aborts:
    counts: Fetched partitions whose transactions lack a marker or [the broker's list of aborts](../reference/inputs.md#the-aborts-that-brokers-list)
    unnoticed: That consumers get aborted records, or miss committed ones
    remedy: When they have ended, audit the running cluster with `--read-all`. For `__consumer_offsets`,
      fetch into a new copy.
  earlier_served_aborts:
    counts: Fetched partitions whose transactions only an earlier fetch has read
    unnoticed: That consumers now get the wrong records
    remedy: As for `served_aborts`.
  earlier_batches:
    counts: Partitions whose older batches only an earlier incremental audit has read
    unnoticed: New damage in these batches, and a wrong `.txnindex` of a follower
    remedy: Audit with `--read-all`.
  earlier_nights:
    counts: Nights that [the checks of applications](../reference/incremental.md#limits) leave out
    unnoticed: A fault of an application that shows only over more nights
    remedy: Audit with `--read-all`.

DoubtKind:
  may_hang:
    meaning: A transaction is open, and the input does not show whether it hangs.
    remedy: '**Do not abort it yet.** Run [`blocked`](../guides/abort.md), or [audit a second copy](../guides/copying.md#if-the-audit-says-that-a-transaction-may-hang),
      as the message says.'
  no_answer:
    meaning: A broker did not answer, a permission is missing, topics may be hidden, or a transaction
      hangs only on a follower.
    remedy: '**Do not abort.** Follow the message. Without permissions, use [`--scope topics`](../guides/team.md)
      or [select topics](../reference/permissions.md#permissions-on-some-topics-only). A new ACL [can
      lock others out](../reference/permissions.md#clusters-that-allow-everyone-by-default).'
  fetch_failed:
    meaning: The cluster did not deliver a partition.
    remedy: Check its leader and your permissions, and repeat the command. If you may not read internal
      topics, use `--scope topics`.
  no_log:
    meaning: The input holds no readable log.
    remedy: Check that `--input` names the brokers' log directories, and that the `.log` files are not
      empty.
  missing_broker:
    meaning: The copy lacks a broker, and has no in-sync replica of some of its partitions.
    remedy: '[Copy](../guides/copying.md) every broker.'
  absent_partition:
    meaning: The input lacks a partition that a transaction or `__cluster_metadata` lists.
    remedy: '[Copy it](../guides/copying.md), with the checkpoint files of all brokers, or select the other
      topics with `--topics`.'
  missing_piece:
    meaning: The copy lacks a part of a log, or mixes two copies. Or compacted records have no COMMIT
      marker.
    remedy: Copy the partition again, into [an empty folder](../guides/copying.md#whole-copies). If the
      marker is still missing, the log has lost it.
  missing_txn_index:
    meaning: A segment with an ABORT marker lacks its `.txnindex`.
    remedy: Copy that file again. If the broker lacks it too, `read_committed` consumers get aborted records.
  leftover_segment:
    meaning: A segment may be left over from an earlier copy.
    remedy: Copy that broker again, into an empty folder.
  unread_file:
    meaning: A file is [unreadable, changed in transfer](../reference/inputs.md#what-keeps-a-run-from-passing),
      or [too large](#sizes).
    remedy: Follow the message. Transfer files inside a tar archive. If a fetched log is damaged, delete
      its partition's folder, and fetch again.
  needs_dump:
    meaning: A dump is shortened or edited, or does not name its partition.
    remedy: Audit the log files, or complete dumps.
  tool_table:
    meaning: A text is another Kafka tool's table.
    remedy: Give it to `show --from`.
  damage:
    meaning: A part of a log is damaged.
    remedy: Copy the file again. If the damage stays, follow its [`damaged_log`](../detectors/damaged_log.md)
      finding.
  clocks_differ:
    meaning: The brokers' clocks differ or jump.
    remedy: '[Raise `clock_skew_ms`](proofs.md#if-the-audit-says-that-clocks-differ).'
  replicas_may_differ:
    meaning: A replica [may have missed a marker](../reference/hangs.md#replicas-of-compacted-logs), or
      lacks records between two of its files.
    remedy: If the message names files, copy that broker again. Otherwise run `show`. [Do not abort or
      rebuild a replica](../reference/hangs.md#what-the-advice-allows).
  may_be_truncated:
    meaning: A [truncation](../reference/truncation.md) may have taken records.
    remedy: If the replica may be out of sync, audit all brokers. Otherwise look up the offsets in the
      brokers' server logs, and from now on audit each fetch into the same output.
  unproven_fault:
    meaning: An [unproven finding](../reference/gate.md#unproven-findings) would fail the run if it were
      proven.
    remedy: Follow the steps of `show`.
  unproven_count:
    meaning: A declared count does not fit [after a compaction](../reference/pipelines.md#after-a-compaction).
    remedy: Check whether the group's offsets were reset on purpose.
  unproven_skip:
    meaning: A [declared group](../reference/application-checks.md#declared-groups) may have missed records.
    remedy: Follow the steps of `show`.
  unproven_stall:
    meaning: Records seem to have waited for a [pipeline](../reference/pipelines.md#findings-of-a-pipeline)
      for too long.
    remedy: Check that the pipeline is running. If such pauses are normal, raise `max_pause`.
  uncounted_application:
    meaning: A declared [count](../reference/pipelines.md#when-a-count-is-unknown), [pipeline](../reference/pipelines.md#findings-of-a-pipeline)
      or [Spark job](../reference/application-checks.md#checkpoints-that-are-not-checked) was not checked.
    remedy: Check its declaration, [the copy](../guides/declared-applications.md#3-run-the-audit), and
      [the access to its table](../guides/lake-tables.md#3-run-the-audit).
  store_not_checked:
    meaning: A store of `--state-dir` was not checked.
    remedy: Look up [its status](../reference/streams.md#stores-that-are-not-checked).
  retention_gap:
    meaning: Records were deleted before any run had read them.
    remedy: Audit more often, retain the topic for longer, or use [`accept_gaps`](../reference/incremental.md#gaps).
  expired_rows:
    meaning: A check needed [an expired run](../reference/incremental.md#expired-runs).
    remedy: Audit with `--read-all`, and keep more runs.
  lost_proof:
    meaning: The copy lacks the records or the broker of an earlier finding.
    remedy: Audit a current copy of all brokers. If the evidence is gone and the fault is repaired, suppress
      the finding.
  unusable_proofs:
    meaning: '[Earlier proofs](proofs.md#when-proofs-cannot-be-used) were lost, or have another redaction
      key.'
    remedy: Give the earlier `AUDIT_REDACT_KEY` or `redact_key_file`. After a loss, the next run can pass,
      but may know less.
  finding_limit:
    meaning: The logs have [very many faults](#very-many-faults).
    remedy: Deal with them, and audit the other topics with `--topics`.
  unmet_requirement:
    meaning: A detector in `gate.require` was incomplete, findings [were left out](#very-many-faults),
      or `gate` got a new declaration.
    remedy: Audit again with what the message names, or change the gate.
  not_read_again:
    meaning: A [separate step](../reference/operations.md#checks-that-read-the-logs-again) could not read
      the records for `deep` or `gate.records`.
    remedy: Run a single `audit`, or repeat all steps with an unchanging input.
  no_detector_ran:
    meaning: The run stopped before the detectors.
    remedy: Run [the remaining steps](../guides/steps.md).
  unfinished_audit:
    meaning: The newest audit did not finish.
    remedy: Repeat it, or choose an older run with `--run-id`.
  unspecified:
    meaning: Another release stored an unknown kind.
    remedy: Read its message.
