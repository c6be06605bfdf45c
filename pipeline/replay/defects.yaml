# The known defects of Kafka and its clients. `Defect` in pipeline/replay/known_defects.py describes the keys.
# After a change, run `python -m tools.generate`.

# Transactions

- id: KAFKA-14053
  other_ids: [KAFKA-12671, KAFKA-14561, KAFKA-14884]
  title: A late write opens a transaction that nobody ends
  component: broker
  effect: A Produce request reaches the partition after the ABORT marker of its transaction, and the broker accepts it.
    Its records then block read_committed consumers, or the producer's next transaction commits them.
  introduced: 0.11.0
  fixed: [3.6.0]
  remains: Without transaction.version 2, a late write can still join the producer's next transaction.
  fix_note: The fix is the verification of writes (KIP-890), so keep transaction.partition.verification.enable=true.
    The exception is 3.6.0, where the verification can make compressed writes fail (KAFKA-15653).
  classes:
    - hanging_transaction/not_in_transaction
    - hanging_transaction/orphan_producer
    - hanging_transaction/epoch_mismatch
    - write_outside_transaction/after_completion
    - write_outside_transaction/partition_not_added
    - write_outside_transaction/swallowed
    - zombie_write/after_fence
    - lso_pinned/pinned
  audit: finds
  audit_note: A late write that arrives inside the next transaction looks like one of its own records.
  reproduced:
    affected: 3.5.2
    fixed: 3.6.2
    note: A proxy held a Produce request until the client had given up and aborted. The consumer did not get the later
      commits.

- id: KAFKA-15653
  title: The verification of writes makes compressed writes fail
  component: broker
  effect: After it has verified a transactional write, the broker uses the buffers of another thread. Producers that
    compress their batches can get InvalidRecordException or UnknownServerException.
  only_with: compression and transaction.partition.verification.enable=true
  introduced: 3.6.0
  fixed: [3.6.1, 3.7.0]
  fix_note: Until you can upgrade, turning the verification off avoids it. Late writes can then hang again (KAFKA-14053).
  audit: cannot_see
  audit_note: A refused write is not in the logs.

- id: KAFKA-15449
  title: A late offset commit blocks its group
  component: broker
  effect: A TxnOffsetCommit request arrives after the marker of its transaction, and opens a transaction in
    `__consumer_offsets` that no coordinator ends. Consumers of the group wait for their offsets and cannot start.
  introduced: 0.11.0
  fixed: [3.7.0]
  classes:
    - hanging_transaction/not_in_transaction
    - hanging_transaction/orphan_producer
    - hanging_transaction/epoch_mismatch
    - write_outside_transaction/after_completion
    - write_outside_transaction/partition_not_added
    - committed_offset/blocked
  audit: finds
  reproduced:
    affected: 3.6.2
    fixed: 3.7.0
    note: A proxy delivered a TxnOffsetCommit after its retry was committed, and the group could not start. The broker
      was busy, and was stopped before the copy.

- id: KAFKA-17754
  title: A late EndTxn request splits the next transaction
  component: broker
  effect: A delayed request to commit or abort reaches the coordinator during the producer's next transaction, and ends
    it early. The remaining records form another transaction, which can have the opposite outcome.
  introduced: 0.11.0
  fixed: [4.0.0]
  remains: It still happens unless both the cluster and the client use transaction.version 2.
  classes: [marker_audit/split, application_offsets/skipped_after_abort, declared_application/missing_output, delivery/lost]
  audit: finds
  audit_note: >-
    The coordinator's log does not say for which transaction a request was meant. So a split is only suspected, and only
    if the producer's other transactions are regular. A declaration can prove the loss.
  reproduced:
    affected: 3.9.1
    fixed: 4.0.0
    note: A proxy delivered an abort request during the next transaction. The client committed a debit and a credit, and
      the consumer got only the credit.

- id: KAFKA-19446
  title: A late marker ends a part of the next transaction
  component: broker
  effect: A delayed WriteTxnMarkers request reaches a partition after the producer has written to it again. The new
    records get the outcome of the previous transaction.
  introduced: 0.11.0
  fixed: [4.2.0]
  remains: It still happens unless both the cluster and the client use transaction.version 2.
  classes: [marker_audit/torn, marker_audit/wrong_epoch]
  audit: finds
  reproduced:
    affected: 4.1.0
    fixed: 4.2.0
    note: A proxy between two brokers delivered an ABORT marker during the next transaction. The client committed a
      debit and a credit, and the consumer got only the credit.

- id: KAFKA-20734
  title: A partition without a leader gets no marker
  component: broker
  effect: The coordinator completes a transaction although it has skipped a partition that had no leader. The committed
    records there block read_committed consumers, until a later marker ends them. If that is an ABORT, they are lost.
  introduced: 4.3.0
  fix_note: Release 4.4.0 still has the defect. A fix for later releases is reported, but not verified here.
  log_lines:
    - "while trying to send transaction markers for ..., these partitions are likely deleted already"
  classes: [hanging_transaction/not_in_transaction, hanging_transaction/lost_commit, marker_audit/missing, marker_audit/torn]
  audit: finds
  reproduced:
    affected: 4.3.1
    fixed: 4.2.1
    note: Two producers committed while a partition's only replica was down. One record hung, and a later ABORT hid the
      other. No fixed release was available, so the control is a release from before the defect.

- id: KAFKA-21349
  title: Two coordinators give one transaction opposite outcomes
  component: broker
  effect: A broker leads a partition of `__transaction_state` for a moment, and sends COMMIT markers for a decision that
    only it has stored. The next leader lacks that decision, and aborts the rest of the transaction.
  fix_note: The ticket and its fix are known only from a report, and the fix is not verified here.
  classes: [marker_audit/torn, marker_audit/wrong_outcome]
  audit: finds
  reproduced:
    affected: 4.3.1
    note: A proxy held one follower's Fetch requests, one marker and the client's retry during two clean elections. The
      commit timed out, and the consumer got the debit without the credit. No fixed release was available as a control.

- id: KAFKA-20090
  title: A transaction at producer epoch 32767 never ends
  component: broker
  effect: After a timeout at epoch 32766, a producer can begin a transaction with the last epoch. The coordinator cannot
    bump that epoch, so it can neither commit nor abort. The transaction blocks read_committed consumers.
  only_with: transaction.version 2
  needs_version_2: true
  introduced: 4.0.0
  fixed: [4.3.0]
  log_lines:
    - "Illegal new producer epoch -32768"
    - "Cannot fence producer with epoch equal to Short.MaxValue"
  classes: [hanging_transaction/last_epoch, hanging_transaction/past_deadline]
  audit: finds
  reproduced:
    affected: 4.1.0
    fixed: 4.3.1
    note: Repeated InitProducerId requests used up the epochs before a Java producer took over. Another application kept
      the coordinator busy.

- id: KAFKA-20310
  title: A new coordinator forgets a producer's next id
  component: broker
  effect: A producer that has used all its epochs gets a new producer id, but the coordinator does not store it with
    the decision. If the coordinator changes just then, the producer is stuck or fenced.
  only_with: transaction.version 2
  needs_version_2: true
  introduced: 4.0.0
  fixed: [4.3.0]
  classes: [coordinator_state/forgotten_producer_id]
  audit: finds
  audit_note: No record is harmed, so the finding is minor. It needs a commit, because a correct abort can look the
    same.
  reproduced:
    affected: 4.2.1
    fixed: 4.3.1
    note: The coordinator was killed while a proxy held the markers of a commit at epoch 32766. The producer's next
      transaction failed with InvalidPidMappingException. A new producer could continue.

- id: KAFKA-19367
  title: Fencing a producer uses two epochs
  component: broker
  effect: If a new instance starts during a transaction, the coordinator bumps the epoch twice. At epoch 32766 that
    fails, and so does the abort at the timeout. The transaction then blocks read_committed consumers.
  only_with: transaction.version 2
  needs_version_2: true
  introduced: 4.0.0
  fixed: [4.0.1, 4.1.0]
  log_lines:
    - "Illegal new producer epoch -32768"
    - "Cannot fence producer with epoch equal to Short.MaxValue"
  classes: [coordinator_state/double_epoch_bump, hanging_transaction/past_deadline]
  audit: finds
  reproduced:
    affected: 4.0.0
    fixed: 4.0.1
    note: Repeated InitProducerId requests used up the epochs before a Java producer took over. Another application kept
      the coordinator busy.

- id: KAFKA-16352
  title: A transaction stays in PrepareCommit or PrepareAbort
  component: broker
  effect: After quick changes of the coordinator, an operation of an earlier coordinator epoch removes the pending
    markers of the current one. The transaction is never completed, and its producer cannot begin another.
  fixed: [3.8.0]
  classes: [hanging_transaction/prepare_stuck, coordinator_state/prepare_with_all_markers]
  is_in_advice: true
  audit: finds

- id: KAFKA-17877
  title: A broker confirms markers before it has written them all
  component: broker
  effect: A broker answers a WriteTxnMarkers request too early, and leaves partitions out of the answer. The
    transaction can stay in PrepareCommit or PrepareAbort.
  only_with: the new group coordinator, a preview from 3.7 to 3.9
  needs_new_coordinator: true
  introduced: 3.7.0
  fixed: [4.0.0]
  classes:
    - hanging_transaction/prepare_stuck
    - coordinator_state/prepare_with_all_markers
    - marker_audit/early_completion
    - offset_race/early_completion
  is_in_advice: true
  audit: finds
  log_lines: ["WriteTxnMarkerResponse does not contain expected error map for producer id"]
  reproduced:
    affected: 3.9.1
    fixed: 4.0.0
    delay: the sender of markers, so that two transactions shared a request, and then the handler of that request
    note: The second transaction got its markers, but stayed in PrepareCommit. A new producer with its id could not
      start.

- id: KAFKA-18137
  title: A coordinator works with outdated transactions
  component: broker
  effect: If a coordinator resigns while it is loading its partition, it can keep an outdated state. A transactional id
    can then get a new producer id while the records of the old one stay open.
  fixed: [4.0.0]
  classes: [coordinator_state/forgotten_producer_id, hanging_transaction/epoch_mismatch,
    hanging_transaction/orphan_producer]
  audit: finds
  reproduced:
    affected: 3.9.1
    fixed: 4.0.1
    delay: a coordinator's load until it had resigned, and then its reaction to the next election
    note: A new instance got a new producer id, and the open record of the old one blocked the consumer.

- id: KAFKA-20322
  title: Older brokers get no markers during a rolling upgrade
  component: broker
  effect: An upgraded coordinator sends WriteTxnMarkers in a version that older brokers do not support. Transactions
    with a partition on such a broker stay in PrepareCommit or PrepareAbort, and block read_committed consumers.
  log_lines:
    - "Received request for api with key 27 (...) and unsupported version 2"
  only_with: brokers before 4.2 in the same cluster
  introduced: 4.2.0
  fixed: [4.2.1, 4.3.0]
  classes: [hanging_transaction/prepare_stuck]
  audit: finds
  reproduced:
    affected: 4.2.0
    fixed: 4.2.1
    note: The coordinator was upgraded while the partition's leader still ran 4.1.0. Another application kept the
      coordinator busy.

- id: KAFKA-15552
  title: Two producers get the same producer id
  component: broker
  effect: The KRaft controller hands out the last block of producer ids from ZooKeeper again. A broker can then refuse
    the writes of one producer, or drop them as duplicates. These ids stay in use after an upgrade.
  only_with: a migration from ZooKeeper to KRaft
  introduced: 3.4.0
  fixed: [3.5.2, 3.6.1, 3.7.0]
  classes: [coordinator_state/producer_id_shared, producer_id_block/overlap]
  audit: finds

- id: KAFKA-15591
  other_ids: [KAFKA-18202]
  title: A producer's second batch overtakes its first, which is lost
  component: broker
  effect: A broker accepts any sequence number from a producer that the partition does not know. If the second batch is
    accepted first, for example in a new partition, the broker refuses the first batch as out of order.
  fixed: [4.1.0]
  remains: It still happens to producers that do not use transaction.version 2, including all that are only idempotent.
  fix_note: A fix for those producers is reported for 4.5, but not verified here.
  classes: [sequence_gap/lost]
  log_lines:
    - "Out of order sequence number for producer...: 0 (incoming seq. number)"
  audit: finds
  audit_note: The finding is only info, because a topic that was created again looks the same. Give the broker's line
    about the refused batch to `show --from`, which compares it with the log.
  reproduced:
    affected: 4.0.0
    fixed: 4.1.0
    note: A proxy delayed the metadata of a new partition's leader. The first record of each Java producer expired with
      an error. On 4.1.0, that happened only to the idempotent producer.

- id: KAFKA-19690
  title: A write after a timeout gets a fatal error
  component: broker
  effect: A producer writes after the coordinator has aborted its transaction. The broker answers with
    InvalidTxnStateException instead of InvalidProducerEpochException, so Kafka Streams stops instead of recovering.
  introduced: 3.6.0
  fixed: [3.9.2, 4.0.2, 4.1.1, 4.2.0]
  audit: cannot_see
  audit_note: A refused write is not in the logs, and harms no record. The logs show only the timeout.

# Consumer groups

- id: KAFKA-17507
  title: A race in the broker gives a group an old or an aborted offset
  component: broker
  effect: The group coordinator confirms a marker before it has applied the marker to its memory. If the producer's next
    offset commit arrives in between, it gets the outcome of the previous transaction. A consumer that then starts, or
    goes back after an abort, repeats or skips records. The log stays correct.
  only_with: the old group coordinator
  needs_old_coordinator: true
  fixed: [3.9.1, 4.0.0]
  classes: [served_offset/ahead, served_offset/behind, served_offset/forgotten, application_offsets/short_at_restart,
    application_offsets/skipped_after_abort,
    application_offsets/repeated_output, declared_application/missing_output, declared_application/extra_output,
    delivery/lost, delivery/repeated, committed_offset/regressed, offset_race/window, offset_race/bypass,
    offset_race/regression, offset_race/healed]
  log_lines:
    - "Trying to complete a transactional offset commit for producerId"
    - "even though the offset commit record itself hasn't been appended to the log"
  audit: finds
  audit_note: The wrong offset is only in the broker's memory. An audit of the running cluster proves it until the group
    commits again. After that, the finding about the lost or repeated records names the race as an unproven cause.
    `explain docs/guides/offset-race.md` shows both with a sample.
  reproduced:
    affected: 3.9.0
    fixed: 3.9.1
    delay: the thread that applies markers, and for two commits in a row also the follower of __consumer_offsets
    note: After a commit and an abort, the next member skipped the aborted input. After an abort and a commit, it
      repeated one transaction. After two commits, it repeated both, and so did Kafka Streams. Recording 15a in
      tests/recordings shows the race from load alone.

- id: KAFKA-19163
  title: A new group is deleted while its first offsets are pending
  component: broker
  effect: The coordinator deletes a group without members although a transaction is committing its first offsets. It
    then returns no offsets for the group, so consumers start where auto.offset.reset says.
  only_with: the new group coordinator
  needs_new_coordinator: true
  introduced: 3.7.0
  fixed: [4.0.1, 4.1.0]
  classes: [committed_offset/no_group]
  is_in_advice: true
  audit: finds
  audit_note: The finding is not proven. Once the group commits again, only its repeated output shows the loss of the
    offset.
  reproduced:
    affected: 4.0.0
    fixed: 4.0.1
    note: A restarted consumer received 7 committed records again.

- id: KAFKA-13636
  title: Committed offsets expire during a rebalance
  component: broker
  effect: While the first member joins an empty group, the coordinator does not know its topics, and deletes old
    offsets. The consumer then starts where auto.offset.reset says.
  introduced: 2.4.0
  fixed: [2.8.2, 3.0.1, 3.1.1, 3.2.0]
  classes: [committed_offset/deleted_at_join]
  is_in_advice: true
  audit: finds
  audit_note: The finding is not proven, because an administrator may have deleted the offset.
  reproduced:
    affected: 2.8.1
    fixed: 2.8.2
    note: A restarted consumer skipped 4 records. The broker kept offsets for one minute.

- id: KAFKA-16371
  title: A refused offset commit stays pending
  component: broker
  effect: If the metadata of only some partitions in a commit exceeds offset.metadata.max.bytes, the coordinator keeps
    the refused offsets as pending. Consumers of these partitions get UNSTABLE_OFFSET_COMMIT and cannot start.
  only_with: the old group coordinator
  needs_old_coordinator: true
  fixed: [3.7.1, 3.8.0]
  classes: [committed_offset/unstable]
  is_in_advice: true
  audit: finds
  audit_note: The pending offset is only in the broker's memory. The command blocked and a fetched copy show it, but a
    copy of the disks cannot.
  reproduced:
    affected: 3.7.0
    fixed: 3.7.1
    note: A consumer received nothing until the broker was restarted.

- id: KAFKA-20634
  title: A confirmed offset commit is lost at a leader change
  component: broker
  effect: A former group coordinator confirms a commit that its log has already truncated. The group later resumes
    from an older offset, and processes records again.
  only_with: the new group coordinator
  needs_new_coordinator: true
  introduced: 3.7.0
  fixed: [4.2.2, 4.3.1]
  fix_note: The fix is also on the branches 4.0 and 4.1, so their releases after August 2026 may have it.
  log_lines:
    - "Execution of HighWatermarkUpdate failed"
  classes: [declared_application/extra_output, delivery/repeated]
  audit: finds_with_declaration
  audit_note: The lost commit is in no log, and the new coordinator agrees with its log. Only the repeated output shows
    it.
  reproduced:
    affected: 4.2.1
    fixed: 4.3.1
    delay: the resignation of the former coordinator
    note: A proxy kept the commit from the follower that was then elected. The commit of offset 15 was confirmed, but
      the next consumer began at 10, and repeated 5 records.

# Compaction and replication

- id: missed-marker
  title: A replica misses a marker that compaction has removed
  component: broker
  effect: A replica stops between a transaction's records and its marker, and returns after the leader's cleaner has
    removed that marker. If it becomes the leader, it serves aborted records, hides committed ones, or blocks consumers.
  only_with: a compacted topic, and a replica that is down for longer than delete.retention.ms
  introduced: 0.11.0
  fix_note: No ticket is known for this defect.
  classes: [replica_divergence/missed_marker, replica_divergence/records_on_one_replica]
  audit: finds
  audit_note: The input must hold that replica and another one.
  reproduced:
    affected: 4.1.0
    note: One of three brokers served 2 aborted records, an aborted offset commit and a deleted key, and blocked a
      partition.

- id: KAFKA-13727
  title: Cleaning a part of a segment exposes aborted records
  component: broker
  effect: If the cleaner's offset map fills up inside a segment, the cleaner ignores the aborted transactions in the
    rest of that segment. Consumers then receive aborted records, or a transaction loses its marker and hangs.
  only_with: a compacted topic
  fixed: [2.8.2, 3.0.2, 3.1.1, 3.2.0]
  classes: [visibility/aborted_exposed, visibility/outcome_removed, marker_audit/missing]
  is_in_advice: true
  audit: finds
  audit_note: It needs a copy of the disks. If the cleaner has since removed the ABORT marker and the producer's next
    marker is a COMMIT, the log looks correct.
  reproduced:
    affected: 2.8.1
    fixed: 2.8.2
    note: After the compaction, a read_committed consumer received 3 aborted records.

- id: KAFKA-14055
  title: Compaction removes a marker that has the key of a record
  component: broker
  effect: A record whose key has the same four bytes as the key of a marker makes the cleaner remove that marker. The
    transaction's records then hang, or get the outcome of the producer's next transaction.
  only_with: a compacted topic
  fixed: [3.0.2, 3.1.2, 3.2.1, 3.3.0]
  classes: [visibility/outcome_removed, replica_divergence/missed_marker, replica_divergence/records_on_one_replica,
    marker_audit/missing]
  is_in_advice: true
  audit: finds
  audit_note: It needs a copy of the disks. If the producer's next marker is a COMMIT, the log looks correct.
  reproduced:
    affected: 3.2.0
    fixed: 3.2.1
    note: On a new replica, 3 committed records hung and 3 others were hidden.

- id: KAFKA-13194
  title: Compaction keeps an unreplicated value instead of a committed one
  component: broker
  effect: The cleaner works beyond the high watermark, and removes a value in favour of a newer one. If a leader change
    truncates the newer value, the replica has no value for that key.
  only_with: a compacted topic
  fixed: [3.1.0]
  audit: cannot_see
  audit_note: The audit does not compare the keys that compaction has left on each replica.

- id: KAFKA-17801
  title: A read from tiered storage returns aborted records
  component: broker
  effect: The broker leaves an aborted transaction out of a Fetch response from remote storage, so a read_committed
    consumer receives its records.
  only_with: tiered storage
  introduced: 3.6.0
  fixed: [3.9.1, 4.0.0]
  classes: [visibility/aborted_exposed, delivery/aborted]
  audit: finds_with_declaration
  audit_note: The logs are correct. An audit of the running cluster with --tiered-storage finds it if one of its own
    Fetch responses is affected. Otherwise only the output of the consumer shows the aborted records.

- id: KAFKA-17076
  title: A new replica of a compacted log ends too early
  component: broker
  effect: The cleaner removes the last batches before an empty segment. A replica that copies this log gets a lower end
    offset, and uses offsets a second time if it becomes the leader.
  only_with: a compacted topic
  fixed: [3.9.2, 4.0.0]
  classes: [replica_divergence/lost_tail]
  audit: finds

- id: KAFKA-18723
  title: A follower stores batches that its leader never had
  component: broker
  effect: A leader is replaced, and truncates its log, while it is still sending a Fetch response. The follower stores
    the changed bytes, so the replicas have different records at the same offsets.
  fixed: [3.9.1, 4.0.1, 4.1.0]
  classes: [replica_divergence/same_offset_other_bytes]
  is_in_advice: true
  audit: finds

- id: KAFKA-18991
  title: A follower truncates committed records
  component: broker
  effect: A follower obeys a Fetch response of a former leader, and truncates records that are committed. They are lost
    if it becomes the leader before it has fetched them again.
  fixed: [3.9.1, 4.0.1, 4.1.0]
  classes: [replica_divergence/lost_tail, sequence_gap/lost]
  log_lines:
    - "Truncating ... to offset ... below high watermark"
  audit: finds
  audit_note: Another replica must still have the records, or their producer must have written again.

- id: KAFKA-14617
  title: A broker with an empty disk joins the ISR
  component: broker
  effect: A delayed AlterPartition request adds a follower to the ISR after it has restarted with an empty disk. If it
    becomes the leader, committed records are lost.
  fixed: [3.5.0]
  fix_note: The fix (KIP-903) works only with KRaft, not with ZooKeeper.
  classes: [replica_divergence/lost_tail, marker_audit/missing, marker_audit/vanished]
  audit: finds

- id: KAFKA-14704
  title: A consumer receives records that are then truncated
  component: broker
  effect: A former leader adopts the new leader's high watermark before it truncates its own log. For a moment, a
    consumer that fetches from it can receive records that were never committed.
  introduced: 2.8.0
  fixed: [3.4.1, 3.5.0]
  log_lines:
    - "Non-monotonic update of high watermark from"
    - "Truncating ... to offset ... below high watermark"
  audit: cannot_see
  audit_note: After the truncation, no replica has these records, and Kafka does not store what a consumer has received.

# Clients

- id: KAFKA-19012
  title: A batch is written to another topic
  component: Java producer
  effect: The producer reuses the buffer of an expired batch while that batch is still being sent. The broker receives
    valid records that were meant for another partition.
  introduced: 2.8.0
  fixed: [3.9.2, 4.0.2, 4.1.2, 4.2.0]
  classes: [delivery/unexpected, sequence_gap/lost]
  audit: finds_with_declaration
  audit_note: The declaration needs `by`. Without one, the batch shows only if it is an idempotent producer's first in
    the partition, and its sequence number is not 0. In a copy of running brokers, a record among the newest output is
    left to the next run.
  reproduced:
    affected: 4.1.0
    fixed: 4.2.0
    delay: the producer's network thread until a batch had expired
    note: The broker was paused while that batch was being sent. It then stored a record of another topic in its place,
      with a fitting sequence number.

- id: KAFKA-19479
  title: flush() returns before a split batch is written
  component: Java producer
  effect: If the broker refuses a batch as too large, the producer splits it, and flush() does not wait for the parts.
    An application that then commits its input, as Kafka Streams does with at_least_once, loses the output that fails.
  fixed: [3.9.2, 4.0.2, 4.1.1, 4.2.0]
  classes: [delivery/lost]
  audit: finds_with_declaration
  audit_note: Without a declaration, the missing records look like the work of a filter.
  reproduced:
    affected: 4.1.0
    fixed: 4.2.0
    note: Kafka Streams committed the input of a batch above the topic's max.message.bytes, and was then killed. The
      output of 6 records was lost.

- id: KAFKA-9279
  title: A transaction commits without a record that was refused
  component: Java producer
  effect: If the producer itself refuses a record, for example because it exceeds max.request.size, only the result of
    send() says so. The commit succeeds without that record.
  fixed: [3.2.0]
  classes: [declared_application/missing_output, delivery/lost]
  audit: finds_with_declaration
  audit_note: Without a declaration, the missing record looks like the work of a filter.
  reproduced:
    affected: 3.1.2
    fixed: 3.2.3
    note: The commit succeeded, and one record was lost.

- id: KAFKA-18019
  title: A fenced producer returns after its transactional id has expired
  component: Java producer
  effect: The producer recovers from INVALID_PRODUCER_ID_MAPPING by asking for a new producer id. So an instance that
    was fenced long ago can commit work that its successor has already done.
  fixed: [4.0.0]
  classes: [application_offsets/repeated_output, declared_application/extra_output, delivery/repeated]
  audit: finds
  audit_note: Without a declaration, the duplicates are only a suspicion.
  reproduced:
    affected: 3.9.1
    fixed: 4.1.0
    note: The fenced instance repeated 5 records.

- id: KAFKA-14196
  title: Records are consumed twice after a rebalance
  component: Java consumer
  effect: The consumer keeps returning records while it waits for its last commit before a rebalance. The next owner of
    the partition receives these records again.
  only_with: enable.auto.commit=true and an eager assignor
  introduced: 3.2.0
  fixed: [3.2.3, 3.3.0]
  classes: [delivery/repeated]
  audit: finds_with_declaration
  audit_note: The offset commits are all in order, so the declaration needs `by` to compare the records.
  reproduced:
    affected: 3.2.1
    fixed: 3.2.3
    note: The group received 5 records twice.

- id: librdkafka-4953
  title: A batch is sent again under a new epoch
  component: librdkafka
  effect: After a leader change or a timeout, an idempotent producer raises its epoch and sends records again that the
    broker has already stored. The broker cannot recognise the duplicates.
  classes: [duplicate_batch/new_epoch, duplicate_batch/epoch_overlap]
  audit: finds
  audit_note: The proof needs payloads. If the timestamps do not rise, or with LogAppendTime, it needs the setting
    `deep`.
  reproduced:
    affected: 2.16.0
    note: A follower was paused for longer than delivery.timeout.ms. The ticket describes a leader change instead.
      The Java client 4.3.1 also raised its epoch under this fault, but wrote no duplicates.

- id: librdkafka-empty-commit
  other_ids: [confluent-kafka-dotnet-1568]
  title: A commit succeeds although its records never reached the broker
  component: librdkafka
  effect: If the records of a transaction time out before any partition or offset was added to it, the client takes
    the transaction for empty. It reports a successful commit, and only the delivery reports show the loss.
  introduced: 1.6.1
  fixed: [1.7.0]
  log_lines: ['TXNCOMMIT...No partitions registered: not sending EndTxn']
  audit: cannot_see
  audit_note: The transaction is not in Kafka's logs. The client logs its line only with debug=eos, and also for a
    transaction that really is empty.

- id: librdkafka-3928
  title: A producer fences itself after a failed send
  component: librdkafka
  effect: After a record has timed out, the producer asks for a new epoch while its transaction is still open. The
    coordinator aborts the transaction, and refuses the repeated request. The client reports a newer instance,
    although there is none.
  fixed: [2.0.0]
  log_lines: ['Producer fenced by newer instance: Failed to acquire...PID']
  audit: cannot_see
  audit_note: The logs show the fence and the aborted records, but not who asked for the new epoch.

# Kafka Streams

- id: KAFKA-20685
  title: A state store keeps aborted writes after a crash
  component: Kafka Streams
  effect: A checkpoint file stays on disk while the task is processing. After a crash, Streams trusts the store instead
    of restoring it, so later results include the writes of the aborted transaction.
  introduced: 3.8.0
  fixed: [4.2.2, 4.3.0]
  fix_note: The fix is also on the branch 4.1, so its releases after August 2026 may have it.
  classes: [streams_state/checkpoint_outlived_crash, streams_state/aborted_writes, streams_state/changed_after_abort]
  audit: finds
  audit_note: After the restart, the audit needs the setting `deep`, and the finding is a suspicion. To check the store
    itself, it needs a copy of the state directory.
  reproduced:
    affected: 4.1.0
    fixed: 4.3.1
    note: After the restart, the application published counts that were too high.

- id: KAFKA-18943
  title: Output is committed without its input offsets
  component: Kafka Streams
  effect: When an idle task is revoked, Streams commits the transaction without the offsets of its other tasks. After a
    crash, these tasks process the same input again.
  fixed: [3.9.1, 4.0.0]
  classes: [application_offsets/output_without_offsets, delivery/repeated]
  audit: finds
  audit_note: The finding is a suspicion, and needs an application that writes a fixed number of records for each input.
    For a proof, and for other applications, the audit needs a declaration with `by`.
  reproduced:
    affected: 3.9.0
    fixed: 3.9.1
    note: After a crash, 5 records were repeated.

- id: KAFKA-14294
  title: The output of a punctuator is not committed
  component: Kafka Streams
  effect: Streams skips a commit if it has consumed no new input. A transaction that holds only records of a punctuator
    then times out, and these records are aborted.
  fixed: [3.4.0]
  classes: [slow_transaction/timed_out]
  audit: finds
  audit_note: The finding is minor and names the aborted records. The logs do not show that they came from a punctuator,
    and were therefore never written again.
  reproduced:
    affected: 3.3.1
    fixed: 3.4.0
    note: The punctuator lost 3 records.

- id: KAFKA-17635
  title: Records of a repartition topic are deleted before they are committed
  component: Kafka Streams
  effect: Streams deletes records of a repartition topic that a task has consumed, but not yet committed. If the
    transaction is aborted, the task cannot read them again.
  fixed: [3.9.1, 4.0.0]
  classes:
    - application_offsets/overtaken
    - application_offsets/skipped_deleted_input
    - declared_application/missing_output
    - delivery/lost
  audit: finds_with_declaration
  audit_note: Until the task commits again, `overtaken` shows the gap without a declaration, as an unproven finding.
    After that, the declaration needs `by`, because no log says when the records were deleted.
  reproduced:
    affected: 3.9.0
    fixed: 3.9.1
    note: A proxy prolonged a rebalance, during which Streams purges but cannot commit. After a crash, 5 records were
      lost.

- id: KAFKA-16017
  title: A partly restored store counts as complete
  component: Kafka Streams
  effect: If a task is closed while it restores a wiped store, it writes the end of the changelog into its checkpoint.
    When the task returns, the rest of the changelog is never restored.
  fixed: [3.6.2, 3.7.0]
  classes: [streams_state/store_differs]
  audit: finds
  audit_note: The audit needs a copy of the state directory, and the setting `deep`.

- id: KAFKA-14172
  title: A task reads old values from its cache
  component: Kafka Streams
  effect: A task keeps its record cache while it is a standby. When it becomes active again, it computes results from
    values that another instance has since replaced.
  fixed: [3.4.1, 3.5.0]
  audit: cannot_see
  audit_note: The wrong results are committed like any others. Only the application knows which values are right.

# Brokers before 2.8

- id: KAFKA-6052
  title: Markers are not sent on Windows
  component: broker
  effect: The coordinator does not send its markers, so transactions stay in PrepareCommit or PrepareAbort.
  only_with: brokers on Windows
  fixed: [1.0.2, 1.1.1, 2.0.0]
  classes: [hanging_transaction/prepare_stuck]
  is_in_advice: true
  audit: finds

- id: KAFKA-7190
  other_ids: [KAFKA-5793]
  title: A broker forgets a producer whose records were deleted
  component: broker
  effect: After retention or DeleteRecords has removed its last batch, the producer gets UNKNOWN_PRODUCER_ID, and begins
    at sequence 0 again. The broker cannot recognise a retry of an earlier batch.
  fixed: [2.4.0]
  classes: [sequence_gap/reset]
  audit: finds
  audit_note: The deleted batches must still be in a segment file.

- id: KAFKA-7866
  title: An offset is used twice after an ABORT marker
  component: broker
  effect: If the broker cannot add an aborted transaction to its index, it gives the marker's offset to the next batch
    too. Consumers can receive the aborted records.
  only_with: a transaction index that could not be written
  fixed: [2.2.1, 2.3.0]
  classes: [visibility/aborted_exposed]
  is_in_advice: true
  audit: finds

- id: KAFKA-8351
  title: Compaction removes the marker of a transaction that spans segments
  component: broker
  effect: The cleaner forgets open transactions at the end of each segment, so it can remove a marker whose records
    remain.
  only_with: a compacted topic
  fixed: [2.2.2, 2.3.0]
  classes: [marker_audit/missing]
  is_in_advice: true
  audit: finds

- id: KAFKA-8803
  title: A transaction never times out after the clock went back
  component: broker
  effect: If the coordinator's clock goes back just as a transaction begins, the coordinator never aborts it. The
    transactional id is blocked until that broker restarts.
  fixed: [2.5.0]
  classes: [slow_transaction/long_running]
  audit: finds

- id: KAFKA-9144
  title: A partition forgets that a producer was fenced
  component: broker
  effect: If a partition has only a marker of a producer, it lets the producer's state expire too early. It then accepts
    writes of a fenced producer, and markers of a former coordinator.
  fixed: [2.4.1, 2.5.0]
  classes: [zombie_write/epoch_regressed, zombie_write/after_fence, zombie_write/stale_coordinator]
  is_in_advice: true
  audit: finds

- id: KAFKA-9666
  title: Failed attempts to fence a producer use up its epochs
  component: broker
  effect: While `__transaction_state` cannot be written, each InitProducerId request bumps the epoch in memory. If the
    epochs run out, the coordinator cannot abort the open transaction.
  fixed: [2.6.0]
  classes: [hanging_transaction/past_deadline]
  audit: finds
  audit_note: A jump of the epoch alone harms no record, and is not reported.

- id: KAFKA-9749
  title: A marker is not sent again after a disk error
  component: broker
  effect: The coordinator does not retry a marker that failed with KAFKA_STORAGE_ERROR, so the transaction is never
    completed.
  only_with: a failed disk
  fixed: [2.5.0]
  classes: [hanging_transaction/prepare_stuck]
  is_in_advice: true
  log_lines:
    - "KafkaStorageException while sending txn marker"
  audit: finds

- id: KAFKA-9777
  title: A race keeps the coordinator from completing a transaction
  component: broker
  effect: The coordinator misses that all markers were written. The transaction stays in PrepareCommit or PrepareAbort,
    and its producer cannot begin another.
  fixed: [2.6.0]
  classes: [hanging_transaction/prepare_stuck, coordinator_state/prepare_with_all_markers]
  is_in_advice: true
  audit: finds
