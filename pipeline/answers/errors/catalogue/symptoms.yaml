# Symptom in ../symptoms.py describes the keys.
# In a phrase, $name stands for a pattern of the vocabulary, and $$ for the end of the text.
log_line: '\b(TRACE|DEBUG|INFO|WARN|WARNING|ERROR|FATAL)\b|\w(Exception|Error)[:{(]|\d\d:\d\d:\d\d[.,]\d|^\W?[\d/-]{8,10}[T ]\d\d:|\[\w+ \w+Id=|\{\w+=|thrd:|\b(Local|Broker): |\blevel"?[=:]'
# Both people and programs write these details.
details: '\d\d:\d\d:\d\d|\w(Id|_id)=|\boffset \d\d|\bpartition \S+-\d'
# Many messages of clients have these hints. They order the symptoms, but do not bring one up.
weak_words: transaction abort roll commit offset marker empty idempot retr ack stor sequence order before auto once
  old count size wait receiv expir session member assign sink checkpoint metric
doubt: '\b(no|without|avoid\w*|prevent\w*) (\w+ )?($twice|$lost|lag|gaps?)\b|\b(not|nothing is) ($twice|$lost|$stuck|re ?(deliver|consum|process|sen)\w+)\b|^(how (to|do|can)|add|support|allow|feature)\b|\b$no$near from (the )?(beginning|earliest)'
vocabulary:
  record: '(records?|messages?|msgs?|events?|data|rows?|entries|items?|files?|writes|outputs?|results|batch(es)?)'
  offset: 'offsets?'
  'no': '(not|never|no longer|cannot|unable to|fail\w* to|stop\w*)'
  near: '( \S+){0,4}'
  lost: '(miss(ing|ed|es)?|lost|loss|loo?s(e|es|ing)|disappear\w*|vanish\w*|drop\w*|skip\w*|discard\w*)'
  twice: '(duplica\w+|dup(e|es|s)?|twice|double[ds]?|more than once|(multiple|several|many|two) times|repeated(ly)?)'
  read: '(receiv\w+|read\w*|consum(e[sd]?|ing|ption)|deliver\w*|process\w*|fetch\w*|poll\w*)'
  reader: '(\w*consumers?|readers?|listeners?|groups?|sinks?|connectors?|streams?|streaming|partitions?|offsets?)'
  aborted: '(abort\w*|roll\w* ?back\w*)'
  table: '(tables?|delta|lake\w*|iceberg|hudi|rows?|foreachbatch)'
  send: '(sends?|sent|produce[dr]?|publish\w*|commit ?transaction|delivery (reports?|callbacks?)|callbacks?|outbox|acks?|acked|acknowledg\w+)'
  success: '(succe\w+|returned|completed?|ok|acked|acknowledged|delivered|no (errors?|exceptions?)|marked( as)? \w+)'
  stuck: '(stuck|stall\w*|hang\w*|hung|block(s|ed|ing)?|frozen|freez\w+)'
  compacted: '(consumer offsets (topics?|partitions?|logs?|\d+)|^consumer offsets|offsets topic|transaction state|changelogs?|compacted (topics?|partitions?|logs?))'
  large: '(big\w*|large\w*|huge|grow\w*|grew|fill\w*|\d*[gt]i?b)'
  often: '(keeps?|constant\w*|continu\w+|frequent\w*|endless\w*|infinite\w*|repeated\w*|loop\w*|storms?|forever|always|often|every|excessive\w*|many|stuck|never|long)'

symptoms:
  - name: negative lag
    phrases:
      - 'negative$near lags?'
      - 'lags?$near (negative|below (zero|0)|-\d+)'
      - '$offset$near (beyond|past|ahead of|exceeds|(higher|greater|larger|bigger) than)$near (end|watermark|latest)'
    words: negative lag beyond ahead recreat
    replaces: [growing lag, lag of 1, wrong lag]
    meaning: The committed offset of a group is higher than the end of the log, as the tool sees it.
    causes:
      - $beyond_end
      - name: stable_end
        text: The tool asks with read_committed, so it takes the last stable offset for the end of the log. A group
          that reads with read_uncommitted can be beyond that offset while a transaction is open.
        remedy: Compare with kafka-consumer-groups.sh --describe, which uses the log end offset.
    steps:
      - &audit
        text: 'Audit the cluster. For copied log directories, use --input instead:'
        command: --bootstrap-server <host:port>
      - &show_group
        text: 'Ask for the group. The answer shows its offsets, what is left to read, and what happened to them:'
        command: show GROUP

  - name: lag of 1
    phrases:
      - 'lag( (of|is|at|always|stays|stuck|remains|shows|still))* (1|2|one)(?! (\d+|partition|hour|minute|million|consumer)s?\b)'
      - 'lag$near $no$near (0|zero)'
      - '(residual|small|non ?zero) (consumer )?lag'
      - 'lag .*off by (one|1)|^off by one$$'
      - 'lag .*(even|although|despite|after) .*(all|everything)$near $read'
    words: lag zero remain always constant phantom permanent
    replaces: [growing lag, consumer stuck, wrong lag]
    meaning: The lag of a group does not reach 0, although its consumers seem to have read everything. Lag counts
      offsets, and not every offset holds a record.
    causes:
      - $small_lag
    steps:
      - *audit
      - *show_group

  - name: aborted records received
    phrases:
      - '($read|get\w*|sees?|return\w*)$near (aborted|rolled back)'
      - '(aborted|rolled back)( transaction\w*)? $record'
      - '$aborted .*(still|anyway|visible)'
      - '($read|published|sent|visible|written) .*(even|although|despite) .*$aborted'
      - '(control|marker) $record'
      - 'read committed .*uncommitted $record'
      - 'transactions?$near not( \w+ly)? $aborted'
      - '$aborted( \w+){0,2} (not work\w*|no effect)'
      - '$read empty (records?|messages?)'
    words: abort roll uncommitted isolation marker transaction empty
    meaning: A consumer receives records of aborted transactions, or receives markers as empty messages. The broker
      always sends both, and the client must filter them out. It only drops aborted records with isolation.level=read_committed.
    causes:
      - &read_uncommitted
        name: read_uncommitted
        text: The consumer uses read_uncommitted, which is the default of the Java client. So it also receives
          aborted records.
        remedy: &read_committed Set isolation.level=read_committed. In Spark, the order matters. $read_committed_in_spark
      - name: library
        text: The client library does not filter out aborted records or markers.
      - name: mirrored
        text: A mirror read them with read_uncommitted, and wrote them to this cluster as ordinary records.
        remedy: Compare both clusters with the command mirror.
      - name: committed
        text: The records were written outside a transaction, or their transaction was committed after all.
      - name: buffered
        text: The records were still in the producer's buffer at the abort, and went out with its next transaction,
          which was committed. Some clients, such as franz-go, leave the buffer to the application.
        remedy: Before you abort, flush the producer or discard its buffered records.
      - name: index
        text: The broker's transaction index lacks the abort.
    steps:
      - *audit
      - &show_record
        text: 'Ask for one of the records. The answer shows whether it was committed, and which groups have passed
          it:'
        command: show TOPIC-PARTITION@OFFSET

  - name: consumer stuck
    phrases:
      - '($reader|$read|transactions?)$near $stuck'
      - '$stuck$near ($reader|transactions?)'
      - '^$stuck$$'
      - 'lso|last stable|no progress|empty polls?'
      - '$no( \w+)? (consum(e|ing)|read(ing)?|receiv(e|ing)|fetch(ing)?|processing|polling|progress\w*)(?! (all|some|every|from (the )?(beginning|start|last)))'
      - '(receives?|reads?|returns?|gets?) (nothing|no $record)'
    words: stuck stall hang block stop idle wait paus poll consuming receiv
    meaning: A consumer receives no records, although the partition has newer ones. A read_committed consumer
      can only read up to the first offset of the oldest open transaction.
    causes:
      - name: open_transaction
        text: A transaction is still running. It ends with its commit, or at its timeout.
      - name: hanging
        text: A transaction hangs, which means that no coordinator will ever end it.
        remedy: An abort can hide records that were committed, so follow the guide that `explain docs/guides/abort.md` prints.
      - name: pending_offsets
        text: An offset commit of the group waits in an open transaction, so a starting consumer cannot fetch
          its offsets.
      - name: aborted_stretch
        text: The consumer stands before markers or aborted records, and seeks back after each empty poll.
      - name: consumer
        text: The consumer has crashed, has no partitions, or is in one rebalance after another.
    steps:
      - &blocked
        text: 'Ask the cluster whether a transaction blocks consumers. This takes seconds and changes nothing:'
        command: blocked --bootstrap-server <host:port>
      - text: 'If nothing hangs, audit the cluster. For copied log directories, use --input instead:'
        command: --bootstrap-server <host:port>
      - *show_group

  - name: job does not finish
    phrases:
      - '(jobs?|batch(es)?|loads?|imports?|exports?|backfills?|$reader)$near $no( \w+)? (finish\w*|terminat\w+)'
      - '$no( \w+)? reach\w*( \w+){0,2} (end|last|final) (of|$offset)'
      - 'wait\w*$near (last|final|end) $offset'
    words: finish terminat
    replaces: [consumer stuck]
    meaning: A job reads a partition up to its end, and never gets there. The last offset of a topic with transactions
      is usually a marker, which no consumer receives.
    causes:
      - name: waits_for_marker
        text: The job waits for a record at the last offset. That is a marker, so the job has read everything and
          still waits.
        remedy: Stop when the consumer's position has reached the end offset. The position moves over markers and
          aborted records.
      - name: open_transaction
        text: The job took the end of the log with read_uncommitted, but reads with read_committed, and a transaction
          before that end is still open.
      - name: behind
        text: The job is slow, or takes a new end offset after each poll.
    steps:
      - *audit
      - text: 'Ask for the offset after the last record that the job has received:'
        command: show TOPIC-PARTITION@OFFSET

  - name: offsets went back
    phrases:
      - 'rew[io]u?nd\w*'
      - '($reader|position)$near (went|go\w*|jump\w*|mov\w+|roll\w+) back\w*'
      - '$offset$near (regress\w*|decreas\w+|revert\w*)'
      - 're ?(process|read|consum)\w*'
      - '(?<!not )(re)?(start\w*|$read|reset\w*)$near (from|to|at) (the )?(beginning|start|scratch|earliest|oldest|(offset )?(0|zero))'
      - '(re ?sen[dt]|replay|re ?deliver)\w* (everything|all|old)'
      - '(?<!not )($read|get\w*) (old|already \w+) $record'
      - '$no (resum|continu)\w* (at|from|where)'
    words: reset beginning earliest old again restart replay offset
    replaces: [offsets lost, duplicates]
    meaning: A group reads records that it had already read, so they are processed twice.
    causes:
      - $rewind
      - name: removed
        text: The group's offsets expired or were deleted, and auto.offset.reset moved it.
      - name: not_committed
        text: The group never committed its position, or its group.id has changed.
    steps:
      - *audit
      - *show_group

  - name: duplicates
    phrases:
      - '$twice$near ($record|$read)'
      - '($record|$read|sent|written|produced|published)$near $twice'
      - 'duplicates|^$twice$$'
      - 're ?(deliver|sen[dt])\w*'
      - 'same ($record|$offset)'
      - '($record$near $read|$read$near $record)$near again'
    words: duplic twice again repeat same once idempot retr
    meaning: A record arrives more than once. Either it is in the log twice, at two offsets, or a consumer read
      the same offset twice. Compare the partitions and offsets of the two first.
    causes:
      - *read_uncommitted
      - &sent_again
        name: sent_again
        text: The application sent the record again after an error or a restart. Idempotence only covers the producer's
          own retries.
      - name: retry
        text: The producer retried a batch, and idempotence was off or the broker had lost the producer's state.
        remedy: Set enable.idempotence=true, if the client supports it.
      - name: new_epoch
        text: After a timeout, an idempotent producer of librdkafka raised its epoch and sent stored records again.
        remedy: Audit the running cluster, which reports them as duplicate_batch/new_epoch.
      - name: output_outside_transaction
        text: The application writes its output outside the transaction that commits its offsets. After a crash, that
          output stays, and the input is processed again.
        remedy: Send the output and the offsets with the same transactional producer.
      - name: read_again
        text: The consumer read the same offset again, because its commit was missing, too low, or went back.
      - name: zombie
        text: An old instance of the application kept writing, because its successor uses another transactional
          id.
    steps:
      - text: 'Batch headers cannot show the duplicates of a producer without idempotence, or records that were sent
          again. The rule gate.records.unique finds them by the id of each event, whereas deep: true finds only some
          patterns. Put "gate: {records: {unique: {topic: TOPIC, by: ID}}}" into rules.yaml, with an ID such as key or
          value.id. Then audit the cluster:'
        command: --bootstrap-server <host:port> --conf rules.yaml
      - text: 'If the offsets differ, ask for both. If one is ABORTED, the consumer did not filter it out:'
        command: show TOPIC-PARTITION@OFFSET
      - text: 'If the offset is the same, or if an application repeats its output, ask for the group. The answer ends
          with the command that drafts a comparison of its output with its input:'
        command: show GROUP

  - name: gaps in offsets
    phrases:
      - '$offset$near (gaps?|holes?|consecutive|contiguous|continuous|sequential|by (2|two))'
      - '(gaps?|holes?|consecutive|contiguous)$near $offset'
      - '^(gaps?|holes?)$$'
      - '(skip\w*|missing) $offset'
      - '$offset( \w+)? (skip\w*|missing|jump\w*(?! back| to))'
      - '$offset$near count (mismatch|differ\w*)'
    words: gap hole jump count increment offset
    meaning: The offsets that a consumer receives are not consecutive, or there are fewer records than offsets.
      That alone is no loss.
    causes:
      - name: markers
        text: Each transaction ends with a marker, which takes up one offset.
      - name: aborted
        text: A read_committed consumer skips aborted records.
      - name: compacted
        text: Compaction removed older values of a key.
    steps:
      - *audit
      - text: 'Ask for an offset that the consumer did not receive:'
        command: show TOPIC-PARTITION@OFFSET

  - name: missing records
    phrases:
      - '$lost( (?!connection)\S+){0,2} $record(?! (header|key|field|type|timestamp)s?\b)'
      - '$record( (?!header|key|field|timestamp)\S+){0,3} $lost'
      - '^$lost$$'
      - '$record$near (never|not)( \w+)? (arriv\w+|visible|delivered|received|written)'
      - '(skip|jump|reset)\w*$near to (the )?(end|latest|newest)'
      - 'not $read (all|some|every)'
      - 'not all $record'
      - '(skip\w*|missing) $offset'
      - '$offset( \w+)? (skip\w*|missing)'
      - 'not (receiv|consum|read|get)\w* (the )?$record (that|which|sent|published|produced|written)'
      - '$no (resum|continu)\w* (at|from|where)'
    words: miss lost loss lose losing drop skip fewer latest count
    replaces: [offsets lost]
    meaning: A record was sent, but a consumer did not receive it. It may be lost, skipped or only held back.
    causes:
      - name: aborted
        text: Its transaction was aborted, for example at its timeout, and the application did not send it again.
      - name: held_back
        text: An open transaction holds it back.
      - name: skipped
        text: The group skipped it, because its offset was reset or was committed too early.
      - name: removed
        text: Retention or compaction removed it before it was read.
      - name: truncated
        text: A new leader did not have it.
      - name: never_written
        text: The send failed, and the producer did not check the result or exited without a flush.
      - &wrong_sequences
        name: wrong_sequences
        text: The client gave two batches the same sequence numbers, as some do with concurrent sends. The broker
          acknowledged both, but stored only the first.
        remedy: Look for a later OutOfOrderSequenceException of this producer.
    steps:
      - *audit
      - *show_group
      - *show_record
      - text: 'If you do not know its offset, ask for the producer. The answer lists its aborted transactions:'
        command: show TRANSACTIONAL_ID
      - text: 'If you know its id, and have declared your applications as `explain docs/guides/trace.md` shows, follow it:'
        command: trace ID

  - name: acknowledged send is missing
    phrases:
      - '($send$near $success|$success$near $send|acked|acknowledged) .*($no|missing|absent)( \w+){0,2} (in|on|to|from|reach\w*) (the )?(topic|kafka|log|partition|broker)'
      - '(acked|acknowledged) (sends?|$record)( \w+)? $lost'
      - '$lost (acked|acknowledged) (sends?|$record)'
    words: acknowledg acked outbox callback succe
    replaces: [missing records, rows missing in a table, rows that never reached the topic]
    meaning: A producer counts a record as sent, but the topic does not hold it. Kafka's logs alone often cannot show
      that, because other records take the same offsets.
    causes:
      - name: not_checked
        text: The application did not check the result of the send or of the commit. For example, a relay marked a row
          as sent before the broker had answered.
      - name: aborted
        text: The record was part of a transaction that was aborted, for example at its timeout.
      - name: truncated
        text: The leader acknowledged the send, but the next leader did not have the record.
        remedy: Set acks=all, min.insync.replicas=2 and unclean.leader.election.enable=false.
      - *wrong_sequences
      - name: implicit_acknowledgement
        text: The first batch of a producer was refused, and librdkafka reported it as delivered when the second one
          succeeded. Such a report has no offset.
      - name: removed
        text: Retention or compaction has removed the record since.
    steps:
      - text: 'Declare the producer in the setting applications, with its outbox table or a file of its acknowledgements,
          as `explain docs/guides/producers.md` shows. The audit then compares the sends with the topic:'
        command: --bootstrap-server <host:port> --conf SETTINGS
      - text: 'If you have the log of the producer, let the command read it:'
        command: show --from APPLICATION_LOG

  - name: growing lag
    phrases:
      - 'lag\w*$near (grow\w*|increas\w+|ris\w+|high|spik\w+|build\w*|up)'
      - '(growing|increas\w+|high|huge|large|big)$near lags?'
      - '^(consumer )?lag$$'
      - 'lagging|(fall\w*|far) behind|slow consum\w+|backlog'
    words: lag slow behind delay
    meaning: The distance between the log end offset and the committed offset of a group is large or grows.
    causes:
      - $large_lag
    steps:
      - *blocked
      - *audit
      - *show_group

  - name: frequent rebalances
    phrases:
      - '$often( (?!after|during|on\b)\S+){0,3} (\w*re ?balanc|re ?join)\w*'
      - '(re ?balanc|re ?join)\w*$near $often'
      - '^(consumer |group )*rebalanc\w+$$'
      - '(kicked|removed|evicted|leav\w+|drop\w* out)$near group'
    words: rebalanc join revok assign heartbeat member session
    replaces: [consumer stuck]
    meaning: A group distributes its partitions again and again, for example because a member exceeds max.poll.interval.ms.
      Each time, what was processed but not committed is read again.
    causes:
      - name: slow_poll
        text: The time between two polls was longer than max.poll.interval.ms.
        remedy: Lower max.poll.records, or raise max.poll.interval.ms.
      - name: no_heartbeat
        text: No heartbeat reached the coordinator for session.timeout.ms, because of a crash, a long pause or
          the network.
      - name: membership_changed
        text: Members joined or left, for example because they restart or an autoscaler adds and removes them.
        remedy: To survive short restarts, give each instance its own group.instance.id.
      - name: subscription_changed
        text: A subscription changed, or a subscribed topic was created, deleted or given more partitions.
      - name: shared_group
        text: Different applications use the same group.id.
    steps:
      - *audit
      - *show_group

  - name: offsets not committed
    phrases:
      - '$offset$near $no( \w+){0,2} (commit\w*|stored|saved|updat\w+|advanc\w+|mov\w+)'
      - '$no (\w+ly )?(commit(ting)?|stor(e|ing)|updat(e|ing))$near $offset'
      - '$reader$near $no commit(ting)?(?! (\w+ )?transaction)'
      - '(auto ?)?commit\w*$near $no work\w*'
      - '$offset( \w+){1,2} -(1|1001)'
      - 'acks?$near $no commit\w*'
      - '(committed $offset|$offset fetch)( \w+){0,3} (old|stale|outdated|previous)(?! $record)'
      - '(old|stale|outdated|previous) (committed )?$offset$near after$near (commit\w*|transactions?)'
    words: commit offset stor ack
    meaning: An application processes records, but its group's committed offsets do not advance. If it relies
      on them, it reads those records again after a restart.
    causes:
      - name: no_commit
        text: Auto-commit is off, and the application does not commit or store its offsets.
      - name: refused
        text: The commits fail, for example during rebalances. An asynchronous commit only tells its callback.
      - name: buffered
        text: A sink commits only what it has flushed, and still holds an open file or batch.
      - name: own_store
        text: The framework keeps its offsets elsewhere. Structured Streaming never commits to a group, and Flink
          commits at its checkpoints.
      - name: no_output
        text: The framework commits offsets only together with output, and the latest records gave none.
      - $waits_for_every_offset
      - name: in_transaction
        text: The offsets were sent in a transaction that was aborted or is still open.
      - name: marker_on_its_way
        text: The offset was read right after the transaction. A commit returns before its marker reaches
          `__consumer_offsets`, so a client that does not ask for stable offsets gets the previous one for a moment.
        remedy: Use isolation.level=read_committed, with a client and brokers that support stable offsets (KIP-447).
          Otherwise ask again after a short wait.
    steps:
      - *audit
      - *show_group

  - name: offsets committed too early
    phrases:
      - '$offset( (?!not|never)\w+){0,3} commit\w* .*(before|even|although|despite|without)'
      - '(?<!not )commit\w* $offset$near (before|even|although|despite|without)'
      - 'commit\w*$near (too (early|soon|far|high|much)|unprocessed|prematurely)'
      - 'commit\w*$near ahead(?! of( \w+){0,3} (end|watermark|latest))'
    words: commit early before auto ahead
    meaning: A group commits offsets of records that it has not processed. After a failure, those records are
      skipped.
    causes:
      - name: auto_commit
        text: Auto-commit covers records that the application has received but not finished.
        remedy: Commit after processing. In librdkafka, set enable.auto.offset.store=false and store each offset
          yourself.
      - name: later_record
        text: A later record was committed. A commit covers all lower offsets of its partition.
      - name: error_handler
        text: The framework's error handler gave up on the record and committed it.
    steps:
      - *audit
      - *show_group

  - name: offsets lost
    phrases:
      - '$offset( \w+){0,3} (resets?|resetting|lost|gone|expir\w+|disappear\w*|deleted)'
      - '(lost|los(e|es|ing)|reset\w*)( \w+){0,2} $offset'
      - 'group$near (disappear\w*|vanish\w*)'
      - '$no (find|load)\w*$near $offset'
      - '$offset$near $no (found|loaded|restored)'
    words: reset expir retention offset
    meaning: The offsets of a group are gone or were reset. Depending on auto.offset.reset, it skips records or
      reads them twice.
    causes:
      - name: never_committed
        text: The group or the partition is new, the group.id has changed, or the application never commits.
      - name: offsets_expired
        text: The group was empty for longer than offsets.retention.minutes (7 days by default), so its offsets
          expired. Without a subscription to the topic, as with assign(), that time counts from the last commit.
      - name: offsets_deleted
        text: The group, its offsets or the topic were deleted.
      - name: out_of_range
        text: The committed offset was outside the log, for example because retention overtook the group.
      - name: tool
        text: A tool or the application set the offsets.
    steps:
      - *audit
      - *show_group

  - name: records out of order
    phrases:
      - '$record$near (out of|wrong) order'
      - '(out of order|reorder\w*) $record'
    words: order sequence
    meaning: Records arrive in another order than they were sent. Kafka keeps the order only within a partition.
    causes:
      - name: partitions
        text: They are in different partitions, because their keys differ or partitions were added.
      - name: retry
        text: A producer without idempotence retried a batch while a later one was on its way.
      - name: consumer
        text: The consumer processes records in parallel, or went back to an earlier offset.
    steps:
      - *audit
      - *show_record

  - name: rows missing in a table
    phrases:
      - '$lost( \S+){0,2} $record .*$table'
      - '$record$near $lost .*$table'
      - '$table .*($lost$near $record|$record$near $lost)'
      - '($lost|fewer|less)( \w+)? rows'
      - 'rows$near $lost'
    words: table delta row spark checkpoint sink iceberg
    replaces: [missing records]
    meaning: A table lacks records of the topic that it is loaded from. They may be lost, skipped or still on
      their way.
    causes:
      - name: overtaken
        text: Retention removed them before the job read them. With failOnDataLoss=false, Spark only warns.
      - name: new_checkpoint
        text: The job started at the latest offsets, because its checkpoint or its group was new.
      - name: batch_ids
        text: A new checkpoint kept the old txnAppId, so Delta took new batches for repeated ones.
      - name: isolation_changed
        text: The job has failOnDataLoss=false, and was changed to read_committed while it had an unfinished batch.
          It skipped the part of that batch that an open transaction held back.
      - name: dropped
        text: The job dropped them, for example as late, as unreadable or after a failed write.
    steps:
      - &compare_table
        text: 'Declare the job and its table in the setting applications, as `explain docs/guides/lake-tables.md`
          shows. The audit then compares the table with the topic:'
        command: --bootstrap-server <host:port> --conf SETTINGS
      - &show
        text: 'List the findings, which name the offsets:'
        command: show

  - name: rows that never reached the topic
    phrases:
      - '(debezium|cdc|source (connectors?|databases?|tables?))( \S+){0,8} ($lost|never|not (in|reach\w*))'
      - '$lost( \S+){0,8} (debezium|cdc|source connectors?)'
      - '(rows?|changes?|inserts?)( \S+){0,5} (never|not)( \w+)? reach\w*( the| a)? (topic|kafka)'
    words: debezium cdc source database
    replaces: [missing records, rows missing in a table]
    meaning: A database has rows that its source connector has not written to the topic. Kafka's logs alone cannot
      show that. If the topic has the records, and a table behind it lacks them, see "rows missing in a table".
    causes:
      - name: skipped_at_restart
        text: The connector resumed behind changes that it had not sent, for example within rows that share one
          position in the log of the database.
      - name: position_lost
        text: The database has removed that part of its log, or the replication slot was created again.
      - name: not_captured
        text: A filter of the connector leaves the rows out, or they are older than the connector and it took no
          snapshot.
    steps:
      - text: 'Declare the source table as what a producer has sent, as `explain docs/guides/producers.md` shows, with
          delivery: at_least_once. The audit then names the rows that have no record. That finds missing inserts, but
          not missed updates or deletes:'
        command: --bootstrap-server <host:port> --conf SETTINGS

  - name: rows doubled in a table
    phrases:
      - '($twice$near $record|$record$near $twice|duplicates) .*$table'
      - '$table .*($twice$near $record|$record$near $twice|duplicates)'
      - '$twice rows'
      - 'rows$near $twice'
    words: table delta row spark checkpoint sink iceberg
    replaces: [duplicates]
    meaning: A table holds duplicates. Either the job wrote one offset twice, or the topic holds the event at
      two offsets.
    causes:
      - name: batch_repeated
        text: The job failed between its write and its commit, and repeated the batch.
        remedy: In foreachBatch, set Delta's txnAppId and txnVersion, or merge on a unique key.
      - name: new_checkpoint
        text: The job lost its checkpoint or its offsets, or two jobs write to the table.
      - name: isolation_changed
        text: The job has failOnDataLoss=false, and was changed to read_committed while a transaction was open. It
          went back to the last stable offset, and read the records from there again.
      - name: read_uncommitted
        text: The job also reads aborted records.
        remedy: *read_committed
      - *sent_again
    steps:
      - *compare_table
      - *show

  - name: wrong lag
    phrases:
      - 'lags?$near (wrong|incorrect|inaccurate|differ\w*)'
      - '(wrong|incorrect|inaccurate|phantom|constant|permanent)( \w+){0,2} lags?'
    words: lag metric
    meaning: The lag that a tool shows does not fit what is left to read. Lag is the distance between the committed
      offset and the end of the log.
    causes:
      - name: no_records
        text: 'It counts offsets without a readable record: markers, aborted records, and what compaction or retention
          removed.'
      - name: old_commit
        text: The application commits rarely or never, or no longer reads this topic.
      - name: two_moments
        text: The tool reads the two offsets at different times.
    steps:
      - *audit
      - *show_group

  - name: compacted topic grows
    phrases:
      - '$compacted( (?!lag)\S+){0,4} $large(?! (than|lag))'
      - '$large (consumer offsets|$compacted)'
      - '$no( \w+)? compact(ed|ing)'
      - '(compaction|cleaner)$near ($stuck|stopped|died|dead|$no (work|run)\w*)'
    words: compact cleaner disk size
    meaning: A compacted topic, such as `__consumer_offsets`, is very large or keeps growing. A coordinator then takes
      longer to load its partition.
    causes:
      - name: open_transaction
        text: A transaction is open or hangs in the partition. Compaction stops at its first offset.
        remedy: An abort can hide records that were committed, so follow the guide that `explain docs/guides/abort.md` prints.
      - name: cleaner_stopped
        text: The log cleaner is turned off, has died, or has given up on this partition after an error.
        remedy: Read the broker's log-cleaner.log, and check the metrics uncleanable-partitions-count and
          time-since-last-run-ms.
      - name: many_records
        text: Clients write faster than the cleaner works, or keep using new keys, such as new group ids.
    steps:
      - *blocked
      - *audit
