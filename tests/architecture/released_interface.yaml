class Application: [view]
class AuditError: [exit_code]
class Logs: [batches, extent, gaps, group_records, offset_commits, replicas, transaction_state, unreadable]
class MirrorRun: [affected_ranges, assert_passed, exit_code, findings, offsets, output, partitions, report, resume_files,
  run_id, show, summary, verdict]
class Rows: []
class Run: [affected_records, application, applications, assert_passed, deliveries, draw, exit_code, findings, logs,
  output, problems, publish, report, run_id, show, spark, sql, suggest_subjects, summary, table, tables, trace,
  verdict]
class UsageError: [exit_code]
class Verdict: [FAILED, PASSED, UNKNOWN, exit_code]
collector: [--help, --max-bytes-per-second, --only-coordinators, --output, -h]
command accept: [--all, --conf, --expires, --now, --output, --owner, --reason, --run-id, --suppressions, --wait]
command audit: [--all-replicas, --as-of, --bootstrap-server, --certainty, --certainty=consistent_with, --certainty=proven,
  --certainty=proven_if_complete, --certainty=suspicion, --cluster-id, --command-config, --conf, --copy, --copy-started,
  --data-docs, --details, --fail-on, --fail-on=critical, --fail-on=info, --fail-on=major, --fail-on=minor, --format,
  --format=json, --format=text, --group, --html-assets, --html-assets=dir, --html-assets=inline, --incremental,
  --input, --kafka-version, --keep-runs, --map-address, --max-bytes-per-second, --now, --output, --payloads, --producer-id,
  --publish, --read-all, --run-id, --scope, --scope=cluster, --scope=topics, --since, --state-dir, --suppressions,
  --tiered-storage, --topics, --transactional-id, --until, --wait]
command blocked: [--bootstrap-server, --command-config, --conf, --format, --format=json, --format=text, --map-address,
  --now, --read-markers, --scope, --scope=cluster, --scope=topics, --topics]
command collect: []
command detect: [--all-replicas, --as-of, --bootstrap-server, --certainty, --certainty=consistent_with, --certainty=proven,
  --certainty=proven_if_complete, --certainty=suspicion, --cluster-id, --command-config, --conf, --copy, --copy-started,
  --data-docs, --details, --fail-on, --fail-on=critical, --fail-on=info, --fail-on=major, --fail-on=minor, --format,
  --format=json, --format=text, --group, --html-assets, --html-assets=dir, --html-assets=inline, --incremental,
  --input, --kafka-version, --keep-runs, --map-address, --max-bytes-per-second, --now, --output, --payloads, --producer-id,
  --publish, --read-all, --run-id, --scope, --scope=cluster, --scope=topics, --since, --state-dir, --suppressions,
  --tiered-storage, --topics, --transactional-id, --until, --wait]
command doctor: [--conf, --input, --output]
command explain: []
command fetch: [--all-replicas, --bootstrap-server, --command-config, --conf, --format, --format=json, --format=text,
  --map-address, --max-bytes-per-second, --output, --payloads, --scope, --scope=cluster, --scope=topics, --since,
  --tiered-storage, --topics, --wait]
command gate: [--certainty, --certainty=consistent_with, --certainty=proven, --certainty=proven_if_complete, --certainty=suspicion,
  --conf, --data-docs, --details, --fail-on, --fail-on=critical, --fail-on=info, --fail-on=major, --fail-on=minor,
  --format, --format=json, --format=text, --group, --html-assets, --html-assets=dir, --html-assets=inline, --now,
  --output, --producer-id, --run-id, --since, --suppressions, --topics, --transactional-id, --until, --wait]
command ingest: [--all-replicas, --as-of, --bootstrap-server, --certainty, --certainty=consistent_with, --certainty=proven,
  --certainty=proven_if_complete, --certainty=suspicion, --cluster-id, --command-config, --conf, --copy, --copy-started,
  --data-docs, --details, --fail-on, --fail-on=critical, --fail-on=info, --fail-on=major, --fail-on=minor, --format,
  --format=json, --format=text, --group, --html-assets, --html-assets=dir, --html-assets=inline, --incremental,
  --input, --kafka-version, --keep-runs, --map-address, --max-bytes-per-second, --now, --output, --payloads, --producer-id,
  --publish, --read-all, --run-id, --scope, --scope=cluster, --scope=topics, --since, --state-dir, --suppressions,
  --tiered-storage, --topics, --transactional-id, --until, --wait]
command mirror: [--bootstrap-server, --certainty, --certainty=consistent_with, --certainty=proven, --certainty=proven_if_complete,
  --certainty=suspicion, --command-config, --conf, --equal-names, --exactly-once, --fail-on, --fail-on=critical,
  --fail-on=info, --fail-on=major, --fail-on=minor, --format, --format=json, --format=text, --group, --input, --keep-runs,
  --map-address, --max-bytes-per-second, --max-delay, --now, --output, --payloads, --run-id, --since, --suppressions,
  --target-bootstrap-server, --target-command-config, --target-input, --target-map-address, --target-prefix, --tiered-storage,
  --topics, --wait]
command notebooks: []
command publish: [--conf, --output, --publish, --run-id, --wait]
command replay: [--all-replicas, --as-of, --bootstrap-server, --certainty, --certainty=consistent_with, --certainty=proven,
  --certainty=proven_if_complete, --certainty=suspicion, --cluster-id, --command-config, --conf, --copy, --copy-started,
  --data-docs, --details, --fail-on, --fail-on=critical, --fail-on=info, --fail-on=major, --fail-on=minor, --format,
  --format=json, --format=text, --group, --html-assets, --html-assets=dir, --html-assets=inline, --incremental,
  --input, --kafka-version, --keep-runs, --map-address, --max-bytes-per-second, --now, --output, --payloads, --producer-id,
  --publish, --read-all, --run-id, --scope, --scope=cluster, --scope=topics, --since, --state-dir, --suppressions,
  --tiered-storage, --topics, --transactional-id, --until, --wait]
command report: [--conf, --details, --format, --format=json, --format=text, --group, --html-assets, --html-assets=dir,
  --html-assets=inline, --now, --output, --producer-id, --run-id, --since, --topics, --transactional-id, --until,
  --wait]
command set-up: []
command show: [--from, --output, --run-id]
command sql: [--output, --run-id]
command trace: [--bootstrap-server, --by, --command-config, --conf, --finding, --input, --map-address, --output,
  --run-id]
detector application_offsets: [ahead_of_output, beside_transaction, cancelled_out, former_input, output_without_offsets,
  outside_transaction, overtaken, read_aborted_input, repeated_output, repeated_rewind, short_at_restart, skipped_after_abort,
  skipped_deleted_input, stale_owner, without_plus_one]
detector committed_offset: [beyond_end, blocked, deleted_at_join, mixed, no_group, regressed, unstable]
detector consumer_history: [added_partition, lost_offset, moved, no_commit, possible_skip, reads_uncommitted, rebalance_loop,
  reset, skipped, stuck_group, stuck_partition]
detector content_duplicate: [repeated, resent]
detector coordinator_state: [double_epoch_bump, epoch_rule, forgotten_producer_id, illegal_transition, impossible_state_on_disk,
  partition_set_shrank, prepare_with_all_markers, producer_id_shared, timeout_changed, wrong_partition]
detector damaged_log: [crc, gap_between_segments, index_mismatch, leader_epoch_mismatch, segment_overlap, snapshot_mismatch,
  timeindex_mismatch, torn_tail, unreadable, zero_tail]
detector declared_application: [counted, extra_between_commits, extra_output, missing_between_commits, missing_output]
detector delivery: [aborted, lost, removed, repeated, stalled, unexpected]
detector duplicate_batch: [epoch_overlap, exact, new_epoch, overlap]
detector fencing_storm: [epoch_burn, id_reuse_race, storm]
detector hanging_transaction: [epoch_mismatch, last_epoch, lost_commit, not_in_transaction, orphan_producer, owner_not_copied,
  past_deadline, prepare_stuck, snapshot_only]
detector id_hygiene: [idle_expired, interleaved_producers, timeout_above_max, unbounded_ids]
detector lso_pinned: [pinned]
detector manual_abort: [manual_abort]
detector marker_audit: [ambiguous, duplicate, early_completion, missing, other_clock, split, torn, unexpected, vanished,
  wrong_epoch, wrong_outcome]
detector mirror: [aborted_records, foreign_records, group_before_target, group_would_skip, lost_records, missing_partition,
  missing_start, repeated_records, stopped]
detector mixed_epochs: [shared_marker]
detector offset_race: [bypass, early_completion, healed, regression, window]
detector producer_id_block: [overlap]
detector replica_divergence: [lost_tail, missed_marker, other_incarnation, records_on_one_replica, same_offset_other_bytes,
  truncated_log, unclean_election, uncommitted_tail]
detector sequence_gap: [lost, reset]
detector served_offset: [ahead, behind, forgotten, possibly_used]
detector slow_transaction: [long_running, near_timeout, slow_markers, timed_out]
detector spark_checkpoint: [beyond_end, overtaken, recreated]
detector streams_state: [aborted_writes, changed_after_abort, changelog_recreated, changelog_trimmed, checkpoint_outlived_crash,
  offset_beyond_end, store_differs, unsafe_changelog]
detector version_inferred: [broker_version, group_coordinator, transaction_version]
detector visibility: [aborted_exposed, committed_hidden, index_wrong, outcome_removed]
detector write_outside_transaction: [after_completion, partition_not_added, swallowed]
detector zombie_write: [after_fence, epoch_regressed, stale_coordinator]
function Answer.fold: [self, self at 0, title, title at 1]
function MirrorRun.assert_passed: [self, self at 0]
function MirrorRun.show: [self, self at 0, what, what at 1]
function Run.affected_records: [bootstrap_servers, command_config, conf, finding_id, finding_id at 1, inputs, inputs
    at 2, self, self at 0, settings, without bootstrap_servers, without command_config, without conf, without settings]
function Run.application: [group_id, group_id at 1, self, self at 0]
function Run.assert_passed: [self, self at 0]
function Run.draw: [finding_id, finding_id at 1, self, self at 0, without finding_id]
function Run.publish: [self, self at 0, target, target at 1]
function Run.show: [self, self at 0, what, what at 1, without what]
function Run.sql: [query at 1, self at 0, values]
function Run.suggest_subjects: [self, self at 0, topic, without topic]
function Run.table: [name at 1, self at 0]
function Run.trace: [bootstrap_servers, by, command_config, conf, event_id, event_id at 1, inputs, inputs at 2,
  self, self at 0, settings, without bootstrap_servers, without by, without command_config, without conf, without
    settings]
function audit: [bootstrap_servers, command_config, conf, incremental, inputs, inputs at 0, output, scope, settings,
  spark, state_dirs, without bootstrap_servers, without command_config, without conf, without incremental, without
    output, without scope, without settings, without spark, without state_dirs]
function display: [result, result at 0]
function jobs.cli.run: [arguments, arguments at 0]
function list_runs: [output, output at 0]
function mirror: [bootstrap_servers, command_config, conf, exactly_once, output, settings, source, source at 0,
  spark, target, target at 1, target_bootstrap_servers, target_command_config, target_prefix, without bootstrap_servers,
  without command_config, without conf, without exactly_once, without output, without settings, without source,
  without spark, without target, without target_bootstrap_servers, without target_command_config, without target_prefix]
function open_or_audit: [path, path at 0, run_id, run_id at 1, without run_id]
function open_run: [output, output at 0, run_id, run_id at 1, spark, without run_id, without spark]
function pipeline.catalog.open_tables: [output, output at 1, run_id, run_id at 2, spark, spark at 0, without run_id]
function pipeline.catalog.register_tables: [output, output at 1, schema, schema at 2, spark, spark at 0]
function pipeline.spark.session.build: [log, options, without log, without options]
function pipeline.spark.source.register: [spark, spark at 0]
function pipeline.storage.store.join: [address, address at 0, names, names at 1]
function pipeline.storage.store.read_text: [address, address at 0]
function plot: [by, is_level, rows, rows at 0, title, without by, without is_level, x, x at 1, y, y at 2]
function read_logs: [conf, inputs, inputs at 0, settings, spark, without conf, without settings, without spark]
package: [Application, AuditError, Logs, MirrorRun, Rows, Run, SAMPLES, STATE_NAMES, UsageError, Verdict, audit,
  display, list_runs, mirror, open_or_audit, open_run, pictures, plot, read_logs, transforms]
program: [--version]
published table affected_range: [cluster_id, effect, finding_id, first_offset, is_exact, is_readable, last_offset,
  partition, record_count, run_id, topic]
published table finding: [advice, advice_marks, advice_steps, application, certainty, class, cluster_id, code, end_reason,
  ended_ms, evidence, explanation, extent, finding_id, first_offset, first_seen_ms, first_timestamp_ms, group_id,
  is_lower_bound, last_offset, last_timestamp_ms, leader_change_offset, open_assumptions, partition, producer_epoch,
  producer_id, proven_by, record_count, record_outcome, refuted_by, run_id, severity, status, title, topic, transactional_id]
published table metric: [application, bucket_ms, bucket_start_ms, cluster_id, copy, name, quantile, run_id, unit,
  value]
published table run: [as_of_ms, audit_scope, audited_ms, cluster_id, exit_code, is_completed, is_latest, run_id,
  sequence, summary, verdict]
samples: [aborted, groups, hanging, offset-race, services, shop, shop-after-abort]
settings: [abort_scan_ms, accept_gaps, applications, as_of_ms, audit_scope, clock_skew_ms, cluster, cluster_id,
  copy_started_ms, deep, gate, health, incremental, inputs, kafka_version, keep_runs, late_buffer_ms, marker_grace_ms,
  max_examples, mirror, now_ms, output, publish, race_window_ms, read_all, redact, redact_key_file, report, run_id,
  selection, stage, state_dirs, suppressions, transaction_max_timeout_ms, transaction_state_partitions]
settings applications[]: [by, checkpoint, dead_letters, deduplicates, deletes, delivery, group, inputs, max_delay,
  max_pause, outputs, outputs_per_input, producer, sent, starts, tombstones, upserts, version, where]
settings applications[].outputs: [key, offset, partition, query, table, topic]
settings applications[].outputs_per_input: [max, min]
settings applications[].sent: [before, file, format, offset, outcome, partition, query, table, time, topic]
settings cluster: [all_replicas, bootstrap_server, command_config, copy_folder, map_address, max_bytes_per_second,
  payloads, read_markers, tiered_storage]
settings gate: [certainty, data_docs, max_copy_age_ms, records, require, rules, severity, suites]
settings gate.records: [counts, fan_out, formats, ordered, same_keys, same_order, subset, unique]
settings gate.records.counts[]: [max, min, topic]
settings gate.records.fan_out[]: [by, deduplicates, from, times, to, tombstones]
settings gate.records.formats[]: [framing, message, part, registry, schema, topic]
settings gate.records.ordered[]: [by, per, topic]
settings gate.records.same_keys[]: [by, deduplicates, from, to, tombstones]
settings gate.records.same_order[]: [by, deduplicates, from, per, to, tombstones]
settings gate.records.subset[]: [by, deduplicates, from, to, tombstones]
settings gate.records.unique[]: [by, topic]
settings gate.rules[]: [certainty, code, severity, topic]
settings gate.suites[]: [file, table]
settings health: [application_pattern, commit_latency_ms, forecast_days, long_running_ms, near_timeout_share, reuse_fences,
  reuse_window_ms, storm_fences, storm_window_ms, unbounded_ids]
settings mirror: [equal_names, exactly_once, max_delay, target_bootstrap_server, target_command_config, target_inputs,
  target_map_address, target_prefix]
settings report: [commit_latency_ms, coordinator_backlog, docs_url, html_assets, ongoing, timed_out_per_s]
settings selection: [group, producer_id, since_ms, topics, transactional_id, until_ms]
settings suppressions[]: [code, expires, line, max_extent, owner, reason, scope, skips_on_purpose]
settings suppressions[].scope: [class, finding_id, findings, group_id, partition, producer_id, topic, transactional_id]
table bronze.batch: [base_offset, base_sequence, base_timestamp_ms, codec, codec_name, control_type, control_type_name,
  coordinator_epoch, crc, delete_horizon_ms, is_control, is_transactional, last_offset, magic, max_timestamp_ms,
  partition_leader_epoch, position, producer_epoch, producer_id, records_count, replica_id, segment_id, size_bytes,
  timestamp_type, timestamp_type_name]
table bronze.group_metadata: [base_offset, changelog_topics, generation_or_epoch, group_id, max_timestamp_ms, member_count,
  member_id, members, partition_leader_epoch, position, protocol_type, record_type, repartition_topics, replica_id,
  segment_id, subtopologies, value_version]
table bronze.offset_commit: [base_offset, commit_timestamp_ms, committed_leader_epoch, committed_offset, group_id,
  is_transactional, max_timestamp_ms, partition, partition_leader_epoch, position, producer_epoch, producer_id,
  replica_id, segment_id, topic, value_version]
table bronze.segment: [base_offset, batch_count, earlier_batch_count, earlier_marker_count, earlier_record_count,
  file, first_broker_ms, first_crc, first_offset, hole_end_offset, is_superseded, last_broker_ms, last_crc, last_offset,
  marker_count, max_leader_epoch, readable_bytes, record_count, replica_id, segment_id, shortened_end_offset, size_bytes]
table bronze.sidecar: [broker_id, coordinator_epoch, current_txn_first_offset, end_offset, entry_kind, file, first_offset,
  last_offset, last_sequence, last_stable_offset, offset, offset_delta, partition, producer_epoch, producer_id,
  replica_id, segment_id, timestamp_ms, topic]
table bronze.txn_state: [base_offset, client_transaction_version, last_update_ms, max_timestamp_ms, next_producer_epoch,
  next_producer_id, partition_leader_epoch, partitions, position, previous_producer_id, producer_epoch, producer_id,
  replica_id, segment_id, start_ms, state, state_name, transactional_id, txn_timeout_ms, value_version]
table bronze.unreadable: [after_offset, batch_offset, explanation, file, is_tail, next_offset, position, reason,
  replica_id, segment_id, size_bytes]
table gold.affected_range: [effect, finding_id, first_offset, is_exact, is_readable, last_offset, partition, record_count,
  run_id, topic]
table gold.figure: [detail, name, run_id]
table gold.finding: [advice, advice_marks, advice_steps, application, certainty, class, code, end_reason, evidence,
  explanation, extent, finding_id, first_offset, first_timestamp_ms, group_id, is_lower_bound, last_offset, last_timestamp_ms,
  leader_change_offset, open_assumptions, partition, producer_epoch, producer_id, proven_by, record_count, record_outcome,
  refuted_by, run_id, severity, status, title, topic, transactional_id]
table gold.metric: [application, bucket_ms, bucket_start_ms, copy, name, quantile, run_id, unit, value]
table gold.mirror_offset: [group_id, max_repeated_count, partition, placement, repeated_count, resume_max_repeated_count,
  resume_offset, resume_repeated_count, run_id, skipped_count, source_offset, target_offset, target_topic, topic,
  unavailable_count]
table gold.mirror_partition: [aborted_count, foreign_count, is_by_key, is_reversed, lag_count, lost_count, mirrored_count,
  older_count, open_count, partition, repeated_count, run_id, source_count, source_end_offset, source_start_offset,
  status, superseded_count, target_count, target_end_offset, target_mirrored_count, target_older_count, target_start_offset,
  target_superseded_count, target_topic, target_unchecked_count, topic, unchecked_count, waiting_offset, waiting_since_ms]
table gold.proof: [advice, advice_marks, advice_steps, application, as_of_ms, certainty, class, cluster_id, code,
  counted_offset, counted_records, counted_since_ms, counted_until_ms, declaration, end_reason, evidence, explanation,
  extent, finding_id, first_offset, first_timestamp_ms, group_id, input_kind, instance_names, is_lower_bound, is_proven,
  key_name, last_offset, last_timestamp_ms, leader_change_offset, open_assumptions, outcome_basis, outcome_batch_count,
  outcome_checksum, outcome_epoch, outcome_last_offset, outcome_log_end_offset, partition, producer_epoch, producer_id,
  proven_by, ranges, record_count, record_outcome, records, refuted_by, rule_version, run_id, sequence, severity,
  title, topic, transactional_id]
table gold.run: [as_of_ms, audit_scope, audited_ms, cluster_id, exit_code, is_completed, run_id, sequence, summary,
  verdict]
table silver.changelog: [abort_ms, abort_offset, changed_key_count, cleanup_policy, copy, deletion, group_id, has_unread_aborts,
  is_confirmed, is_end_repeated, log_end_offset, log_start_offset, partition, recreated_ms, restore_bytes, rewritten_key_count,
  status, store, store_kind, topic, unsafe_settings]
table silver.cluster_broker: [broker_epoch, broker_id, change, copy, is_fenced, is_snapshot, offset, timestamp_ms]
table silver.cluster_partition: [copy, election, elr, is_recovering, is_snapshot, isr, leader, leader_epoch, offset,
  partition, previous_leader, replicas, timestamp_ms, topic, topic_id]
table silver.cluster_setting: [broker_id, copy, is_snapshot, name, offset, timestamp_ms, topic, value]
table silver.cluster_topic: [allows_unclean_election, copy, deleted_ms, is_snapshot, min_insync_replicas, offset,
  partition_count, read_until_ms, replication_factor, timestamp_ms, topic, topic_id]
table silver.committed_offset: [append_ms, commit_timestamp_ms, committed_offset, copy, group_id, group_member_count,
  group_protocol, is_before_marker, is_carried, is_provisional, is_transactional, leader_epoch, marker_offset, offsets_partition,
  outcome, owner_member_id, owner_process_id, ownership, partition, previous_committed_offset, previous_is_transactional,
  previous_record_offset, producer_epoch, producer_id, race_ms, record_offset, topic]
table silver.content_repeat: [content, counts, earlier_batch_offset, earlier_create_ms, earlier_is_transactional,
  earlier_offset, earlier_producer_epoch, earlier_producer_id, earlier_sequence, label, later_batch_offset, later_create_ms,
  later_is_transactional, later_offset, later_producer_epoch, later_producer_id, later_sequence, replica_id]
table silver.coordinator_step: [append_ms, cause, coordinator_partition, copy, explanation, is_carried, leader_epoch,
  offset, previous_producer_epoch, previous_state, previous_state_name, producer_epoch, producer_id, state, state_name,
  transaction_version, transactional_id, txn_timeout_ms, violation]
table silver.dead_letter: [group_id, letter_offset, letter_partition, letter_topic, letter_topic_id, offset, output,
  partition, topic]
table silver.delivery: [aborted_count, aborted_outputs, are_updates_checked, arrived_count, cause_version, compared_offset,
  compared_ranges, copied_ms, covered_offset, decided_end_ms, decided_end_offset, decided_start_ms, decided_start_offset,
  decided_versions, declaration, dropped_count, due_offset, end_offset, expired_letter_count, expired_letters_end_offset,
  first_partition_count, former_position, former_versions, former_written_ms, group_id, has_merged_updates, has_only_records,
  has_shared_ids, input_arrived_count, input_before_start_count, input_dead_letter_count, input_dropped_count, input_earlier_count,
  input_excluded_count, input_missing_count, input_pending_count, input_replaced_count, input_unacknowledged_count,
  input_unchecked_count, is_log_unread, is_older_removal_proven, is_producer, is_table, is_wait_proven, lost_count,
  obstacle, obstacle_text, older_rows_operations, older_rows_removed, output, output_earlier_count, output_matched_count,
  output_surplus_count, output_unchecked_count, output_unmatched_count, partition, pending_count, position, position_ms,
  query_id, readable_count, removed_count, repeated_count, restart_offset, shared_end_offset, skipped_end_offset,
  start_offset, table_version, table_versions, table_written_ms, topic, topic_generation, topic_id, truncate_offset,
  unchecked_count, unexpected_count, unmatched_dead_letter_count, waiting_since_ms]
table silver.delivery_output: [cut_ms, due_offset, end_offset, group_id, output, partition, resume_offset, start_offset,
  topic, topic_id]
table silver.delivery_range: [cause, effect, first_offset, group_id, is_exact, last_offset, operations, output,
  partition, record_count, topic, topic_generation]
table silver.epoch_overlap: [crc, first_ms, is_sign, last_offset, offset, original_offset, previous_epoch, previous_ms,
  previous_offset, producer_epoch, producer_id, repeated, replica_id, result]
table silver.group_incident: [advances, copy, group_id, group_protocol, is_by_member, is_transactional, kind, next_ms,
  next_offset, offset, offsets_partition, partition, pauses, record_offset, removed_ms, reset_offset, since_ms,
  topic, turns, usual_pause_ms]
table silver.group_period: [advance_count, copy, end_ms, group_id, is_whole, join_count, number, offsets_partition,
  start_ms]
table silver.group_position: [asked_ms, committed_offset, group_id, partition, topic, topic_id]
table silver.group_topic: [copy, count_reason, first_ms, group_id, initial_count, is_exact, lag_count, last_ms,
  partition_count, plain_commit_count, record_count, role, topic, transaction_count]
table silver.lso: [copy, last_stable_offset, partition, pinned_from_offset, pinned_to_offset, producer_id, replica_id,
  run_number, topic]
table silver.missing_send: [aborted_records, cause, first_line, gone_count, group_id, last_line, offset, origin,
  other_count, output, partition, send_count, sent_ms, topic]
table silver.owner: [append_ms, coordinator_partition, copy, earlier_transaction_count, is_current, leader_epoch,
  listed_partitions, producer_epoch, producer_id, start_ms, state, state_name, transaction_version, transactional_id,
  txn_timeout_ms]
table silver.partition_txn: [after_ms, alignment, batch_count, before_ms, can_commit, clock_ahead_ms, coordinator_epoch_before,
  coordinator_partition, copy, first_append_ms, first_offset, first_sequence, irregular_count, is_carried, is_counted_again,
  is_open, is_provisional, is_transactional, judgement, last_irregular_offset, last_offset, listed_start_ms, marker_coordinator_epoch,
  marker_epoch, marker_leader_epoch, marker_ms, marker_offset, marker_type, marker_type_name, max_epoch, max_epoch_before,
  min_epoch, outcome_basis, outside, partition, producer_id, reason, reason_code, record_count, replica_id, run_number,
  size_bytes, topic, transaction_epoch, transaction_offset, transactional_id, zombie]
table silver.producer_epoch: [copy, first_offset, last_marker_offset, last_offset, partition, producer_epoch, producer_id,
  record_count, replica_id, run_count, topic]
table silver.producer_id_block: [broker_id, copy, first_producer_id, is_snapshot, last_producer_id, offset, timestamp_ms]
table silver.progress: [coordinator, earlier_offset, earlier_run_id, end_ms, end_offset, flushed_offset, full_read_reason,
  leader_epoch, partition, previous_run_id, replica_id, start_offset, topic, topic_id, unbroken_offset]
table silver.replica: [broker_id, cleaner_offset, copied_from_offset, copy, deleted_below_offset, first_broker_ms,
  frontier_ms, high_watermark, history_start_offset, is_complete, is_current, is_damaged, is_one_instant, is_replayed,
  local_log_start_offset, log_dir, log_end_offset, log_start_offset, max_leader_epoch, partition, read_until_ms,
  replica_id, topic, topic_id]
table silver.replica_comparison: [base_offset, base_sequence, crc, is_control, is_transactional, last_offset, partition_leader_epoch,
  producer_epoch, producer_id, replayed_id, replica_id, result]
table silver.sequence_event: [copy, first_sequence, is_transactional, kind, last_offset, last_sequence, leader_epoch,
  offset, other_offset, partition, previous_epoch, previous_leader_epoch, previous_offset, previous_sequence, producer_epoch,
  producer_id, repeated, replica_id, timestamp_ms, topic, unknown_below]
table silver.spark_job: [batch_id, batch_ms, committed_offset, copy, dropped_partitions, group_id, is_exact, lag_count,
  log_end_offset, log_start_offset, partition, planned_offset, problem, query_id, reached_offset, record_count,
  start_offset, status, steps, topic]
table silver.state_store: [abort_ms, abort_offset, aborted_key_count, can_rebuild, copy, different_key_count, equal_key_count,
  extra_key_count, folder, group_id, instance, key_count, missing_key_count, overwritten_aborted_key_count, partition,
  process_id, restore_bytes, status, store, store_kind, stored_offset, task, topic, undecided_key_count, written_ms]
table silver.transaction: [cause, complete_leader_epoch, complete_ms, complete_offset, coordinator_partition, copy,
  first_step_offset, has_start, is_ended, is_provisional, ongoing_leader_epoch, ongoing_ms, outcome, outcome_name,
  partition_count, partitions, prepare_epoch, prepare_leader_epoch, prepare_ms, prepare_offset, producer_epoch,
  producer_id, start_ms, state, state_name, transaction_version, transactional_id, txn_timeout_ms]
table silver.transaction_input: [aborted_count, append_ms, committed_offset, copy, count_reason, deleted_offset_count,
  ending_batch_size, first_offset, group_id, group_member_count, group_protocol, is_carried, is_latest, is_new_owner,
  is_provisional, is_transactional, lag_count, link, log_start_offset, marker_epoch, marker_ms, marker_offset, offsets_partition,
  outcome, owner_member_id, owner_process_id, ownership, partition, previous_append_ms, producer_epoch, producer_id,
  record_count, record_offset, retained_count, rewound_count, topic, transaction_key, transaction_offset, transactional_id]
table silver.transaction_ledger: [append_ms, copy, deleted_offset_count, first_commit_count, found_output_records,
  group_count, group_id, input_reason, input_records, is_exact, is_provisional, link, marker_epoch, marker_ms, new_owner_count,
  outcome, output_reason, output_records, producer_epoch, producer_id, range_count, record_offset, retained_input_records,
  transaction_key, transaction_offset, transactional_id]
table silver.transaction_output: [copy, count_reason, first_offset, is_exact, is_provisional, last_offset, link,
  marker_epoch, marker_ms, marker_offset, outcome, partition, prepare_ms, producer_epoch, producer_id, record_count,
  topic, transaction_key, transaction_offset, transactional_id]
table silver.transaction_partition: [added_ms, complete_ms, coordinator_partition, copy, is_carried, is_counted_again,
  is_provisional, marker_count, marker_epoch, marker_ms, marker_offset, marker_type, marker_type_name, missing_sign,
  outcome, outcome_name, partition, prepare_epoch, prepare_leader_epoch, prepare_ms, prepare_offset, producer_epoch,
  producer_id, reason, state, state_name, status, topic, transaction_offset, transaction_version, transactional_id]
table silver.truncation: [earlier_epoch, first_offset, high_watermark, leader_epoch, losses, read_by, replica_id,
  replicated_offset, status]
