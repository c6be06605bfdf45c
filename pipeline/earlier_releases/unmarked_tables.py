"""The tables that releases up to 1.9.0 wrote without a mark, each with the columns of its first release.

A later release has only added columns. This list is complete, because each new table gets a mark.
"""

UNMARKED_TABLES = {
    "bronze/entry": (
        "kind segment_id replica_id position base_offset last_offset partition_leader_epoch magic crc size_bytes "
        "codec timestamp_type is_transactional is_control delete_horizon_ms base_timestamp_ms max_timestamp_ms "
        "producer_id producer_epoch base_sequence records_count control_type coordinator_epoch transactional_id "
        "value_version txn_timeout_ms state partitions last_update_ms start_ms previous_producer_id next_producer_id "
        "client_transaction_version next_producer_epoch group_id topic partition committed_offset "
        "committed_leader_epoch commit_timestamp_ms detail"
    ),
    "bronze/segment": (
        "segment_id replica_id file base_offset size_bytes readable_bytes first_offset last_offset batch_count "
        "record_count first_crc last_crc max_leader_epoch hole_end_offset shortened_end_offset first_broker_ms "
        "last_broker_ms marker_count is_superseded"
    ),
    "gold/affected_range": (
        "finding_id topic partition first_offset last_offset record_count effect is_exact "
        "is_readable"
    ),
    "gold/figure": "name detail",
    "gold/finding": (
        "finding_id code class severity certainty status topic partition producer_id producer_epoch transactional_id "
        "group_id first_offset last_offset first_timestamp_ms last_timestamp_ms title explanation advice refuted_by "
        "evidence"
    ),
    "gold/metric": "copy name application quantile bucket_start_ms bucket_ms value unit",
    "gold/mirror_offset": (
        "topic partition target_topic group_id source_offset target_offset skipped_count repeated_count resume_offset "
        "placement resume_repeated_count unavailable_count"
    ),
    "gold/mirror_partition": (
        "topic partition target_topic status is_by_key source_start_offset source_end_offset target_start_offset "
        "target_end_offset source_count mirrored_count lost_count lag_count older_count superseded_count "
        "unchecked_count target_count target_mirrored_count repeated_count aborted_count open_count foreign_count "
        "target_older_count target_superseded_count target_unchecked_count waiting_offset waiting_since_ms"
    ),
    "gold/proof": (
        "sequence cluster_id key_name is_proven proven_by as_of_ms input_kind rule_version declaration records ranges "
        "instance_names outcome_basis outcome_last_offset outcome_epoch outcome_batch_count outcome_checksum "
        "outcome_log_end_offset counted_records counted_since_ms counted_until_ms counted_offset finding_id code "
        "class severity certainty topic partition producer_id producer_epoch transactional_id group_id first_offset "
        "last_offset first_timestamp_ms last_timestamp_ms title explanation advice refuted_by evidence advice_steps "
        "record_outcome record_count application extent end_reason"
    ),
    "gold/run": "sequence cluster_id verdict exit_code as_of_ms is_completed summary",
    "silver/changelog": (
        "copy group_id store topic partition store_kind log_start_offset log_end_offset restore_bytes cleanup_policy "
        "unsafe_settings status recreated_ms has_unread_aborts abort_offset abort_ms rewritten_key_count "
        "changed_key_count is_end_repeated"
    ),
    "silver/cluster_broker": "copy offset timestamp_ms is_snapshot broker_id broker_epoch change is_fenced",
    "silver/cluster_partition": (
        "copy offset timestamp_ms is_snapshot topic topic_id partition leader leader_epoch replicas isr elr "
        "is_recovering election previous_leader"
    ),
    "silver/cluster_setting": "copy offset timestamp_ms is_snapshot topic broker_id name value",
    "silver/cluster_topic": (
        "copy offset timestamp_ms is_snapshot topic topic_id partition_count deleted_ms replication_factor "
        "min_insync_replicas allows_unclean_election read_until_ms"
    ),
    "silver/committed_offset": (
        "copy offsets_partition record_offset group_id topic partition committed_offset commit_timestamp_ms append_ms "
        "leader_epoch is_transactional producer_id producer_epoch outcome marker_offset previous_committed_offset "
        "previous_is_transactional previous_record_offset race_ms is_before_marker"
    ),
    "silver/content_repeat": (
        "replica_id label counts content earlier_batch_offset earlier_offset earlier_producer_id "
        "earlier_producer_epoch earlier_is_transactional earlier_create_ms earlier_sequence later_batch_offset "
        "later_offset later_producer_id later_producer_epoch later_is_transactional later_create_ms later_sequence"
    ),
    "silver/coordinator": (
        "kind copy coordinator_partition offset transactional_id append_ms leader_epoch state producer_id "
        "producer_epoch txn_timeout_ms previous_state previous_producer_epoch cause transaction_version violation "
        "explanation first_step_offset prepare_epoch outcome start_ms ongoing_ms ongoing_leader_epoch prepare_offset "
        "prepare_ms prepare_leader_epoch complete_offset complete_ms complete_leader_epoch has_start is_ended "
        "partition_count partitions is_current listed_partitions"
    ),
    "silver/coordinator_state": "replica_id name state packed producer_ids",
    "silver/coordinator_step": (
        "copy coordinator_partition offset transactional_id append_ms leader_epoch state producer_id producer_epoch "
        "txn_timeout_ms previous_state previous_producer_epoch cause transaction_version violation explanation"
    ),
    "silver/dead_letter": (
        "group_id output letter_topic letter_topic_id letter_partition letter_offset "
        "topic partition offset"
    ),
    "silver/delivery": (
        "group_id output topic partition topic_id is_table table_version start_offset compared_offset due_offset "
        "position position_ms end_offset copied_ms waiting_since_ms is_wait_proven query_id restart_offset "
        "declaration arrived_count pending_count lost_count repeated_count unexpected_count aborted_count "
        "unchecked_count obstacle obstacle_text"
    ),
    "silver/delivery_output": (
        "group_id output topic partition topic_id start_offset cut_ms resume_offset "
        "due_offset end_offset"
    ),
    "silver/delivery_range": "group_id output topic partition effect first_offset last_offset record_count is_exact",
    "silver/group_incident": (
        "copy offsets_partition group_id topic partition kind record_offset since_ms offset next_offset next_ms "
        "reset_offset is_by_member is_transactional group_protocol usual_pause_ms turns advances"
    ),
    "silver/group_period": "copy offsets_partition group_id number start_ms end_ms join_count advance_count is_whole",
    "silver/group_position": "group_id topic partition topic_id asked_ms committed_offset",
    "silver/group_state": "replica_id name state packed producer_ids",
    "silver/group_topic": (
        "copy group_id role topic partition_count record_count initial_count transaction_count plain_commit_count "
        "first_ms last_ms is_exact count_reason lag_count"
    ),
    "silver/input_summary": (
        "copy offsets_partition record_offset group_id topic partition is_transactional producer_id producer_epoch "
        "transactional_id transaction_offset transaction_key link outcome append_ms marker_offset marker_ms "
        "marker_epoch first_offset committed_offset record_count count_reason retained_count deleted_offset_count "
        "rewound_count ending_batch_size log_start_offset is_latest lag_count previous_append_ms is_new_owner "
        "ownership owner_member_id owner_process_id group_protocol group_member_count is_provisional is_carried "
        "aborted_count row_count"
    ),
    "silver/log_outline": (
        "topic topic_id partition read_by copied_ms start_offset end_offset high_watermark replicated_offset "
        "has_markers epochs"
    ),
    "silver/lso": (
        "copy topic partition replica_id producer_id run_number last_stable_offset pinned_from_offset "
        "pinned_to_offset"
    ),
    "silver/offset_summary": (
        "copy offsets_partition record_offset group_id topic partition committed_offset commit_timestamp_ms append_ms "
        "leader_epoch is_transactional producer_id producer_epoch outcome marker_offset previous_committed_offset "
        "previous_is_transactional previous_record_offset race_ms is_before_marker ownership owner_member_id "
        "owner_process_id group_protocol group_member_count is_provisional is_carried row_count"
    ),
    "silver/owner": (
        "copy producer_id transactional_id coordinator_partition is_current state producer_epoch transaction_version "
        "txn_timeout_ms append_ms start_ms leader_epoch listed_partitions"
    ),
    "silver/partition_history": (
        "kind copy topic partition replica_id producer_id run_number is_transactional is_open first_offset "
        "last_offset batch_count record_count size_bytes min_epoch max_epoch max_epoch_before first_sequence "
        "first_append_ms irregular_count marker_offset marker_type marker_epoch marker_coordinator_epoch "
        "marker_leader_epoch marker_ms coordinator_epoch_before transactional_id coordinator_partition "
        "transaction_offset transaction_epoch alignment judgement outside zombie before_ms after_ms reason "
        "producer_epoch prepare_epoch state outcome transaction_version prepare_offset prepare_ms complete_ms "
        "prepare_leader_epoch added_ms marker_count status"
    ),
    "silver/partition_summary": (
        "copy topic partition replica_id producer_id run_number is_transactional is_open first_offset last_offset "
        "batch_count record_count size_bytes min_epoch max_epoch max_epoch_before first_sequence first_append_ms "
        "irregular_count last_irregular_offset marker_offset marker_type marker_epoch marker_coordinator_epoch "
        "marker_leader_epoch marker_ms coordinator_epoch_before transactional_id coordinator_partition "
        "transaction_offset transaction_epoch alignment judgement outside zombie before_ms after_ms reason "
        "reason_code outcome_basis can_commit listed_start_ms clock_ahead_ms is_provisional is_carried "
        "is_counted_again row_count"
    ),
    "silver/partition_txn": (
        "copy topic partition replica_id producer_id run_number is_transactional is_open first_offset last_offset "
        "batch_count record_count size_bytes min_epoch max_epoch max_epoch_before first_sequence first_append_ms "
        "irregular_count marker_offset marker_type marker_epoch marker_coordinator_epoch marker_leader_epoch "
        "marker_ms coordinator_epoch_before transactional_id coordinator_partition transaction_offset "
        "transaction_epoch alignment judgement outside zombie before_ms after_ms reason"
    ),
    "silver/producer_epoch": (
        "copy topic partition replica_id producer_id producer_epoch first_offset last_offset record_count run_count "
        "last_marker_offset"
    ),
    "silver/producer_id_block": "copy offset timestamp_ms is_snapshot broker_id first_producer_id last_producer_id",
    "silver/producer_state": "replica_id name state packed producer_ids",
    "silver/progress": (
        "topic partition topic_id replica_id previous_run_id full_read_reason start_offset end_offset leader_epoch "
        "unbroken_offset flushed_offset coordinator"
    ),
    "silver/replica": (
        "replica_id copy topic partition topic_id broker_id log_dir is_replayed is_one_instant history_start_offset "
        "log_start_offset local_log_start_offset cleaner_offset high_watermark log_end_offset max_leader_epoch "
        "first_broker_ms read_until_ms frontier_ms is_complete is_damaged"
    ),
    "silver/replica_comparison": (
        "replica_id replayed_id result base_offset last_offset partition_leader_epoch crc is_transactional is_control "
        "producer_id producer_epoch base_sequence"
    ),
    "silver/sequence_event": (
        "copy topic partition replica_id producer_id offset last_offset kind producer_epoch first_sequence "
        "last_sequence previous_epoch previous_sequence previous_offset other_offset repeated unknown_below "
        "previous_leader_epoch leader_epoch is_transactional timestamp_ms"
    ),
    "silver/spark_job": (
        "copy group_id status problem query_id topic partition start_offset committed_offset batch_id batch_ms "
        "planned_offset log_start_offset log_end_offset record_count is_exact lag_count"
    ),
    "silver/state_store": (
        "copy group_id instance folder process_id task store store_kind topic partition stored_offset written_ms "
        "restore_bytes status abort_offset abort_ms key_count equal_key_count aborted_key_count "
        "overwritten_aborted_key_count undecided_key_count extra_key_count missing_key_count different_key_count "
        "can_rebuild"
    ),
    "silver/transaction": (
        "copy coordinator_partition transactional_id first_step_offset producer_id producer_epoch prepare_epoch state "
        "outcome cause transaction_version txn_timeout_ms start_ms ongoing_ms ongoing_leader_epoch prepare_offset "
        "prepare_ms prepare_leader_epoch complete_offset complete_ms complete_leader_epoch has_start is_ended "
        "partition_count partitions"
    ),
    "silver/transaction_input": (
        "copy offsets_partition record_offset group_id topic partition is_transactional producer_id producer_epoch "
        "transactional_id transaction_offset transaction_key link outcome append_ms marker_offset marker_ms "
        "marker_epoch first_offset committed_offset record_count count_reason retained_count deleted_offset_count "
        "rewound_count ending_batch_size log_start_offset is_latest lag_count previous_append_ms is_new_owner "
        "ownership owner_member_id owner_process_id group_protocol group_member_count is_provisional is_carried"
    ),
    "silver/transaction_ledger": (
        "copy producer_id producer_epoch transactional_id transaction_offset transaction_key link group_id "
        "group_count outcome record_offset append_ms marker_ms marker_epoch range_count first_commit_count "
        "new_owner_count input_records input_reason retained_input_records deleted_offset_count output_records "
        "output_reason found_output_records is_exact is_provisional"
    ),
    "silver/transaction_output": (
        "copy topic partition producer_id producer_epoch transactional_id transaction_offset transaction_key link "
        "outcome first_offset last_offset record_count marker_offset marker_ms marker_epoch is_exact count_reason "
        "is_provisional"
    ),
    "silver/transaction_partition": (
        "copy topic partition coordinator_partition transactional_id transaction_offset producer_id producer_epoch "
        "prepare_epoch state outcome transaction_version prepare_offset prepare_ms complete_ms prepare_leader_epoch "
        "added_ms marker_offset marker_type marker_epoch marker_ms marker_count status reason"
    ),
    "silver/truncation": (
        "replica_id read_by status first_offset high_watermark replicated_offset "
        "earlier_epoch leader_epoch losses"
    ),
}
