# ClientError in ../client_errors.py describes the keys.
# The messages are those of Java's Errors and librdkafka.
family:
  title: All clients
  advice: ask about the group, the transactional id or the partition
  question: NAME

errors:
  - names: [TimeoutException, REQUEST_TIMED_OUT, _TIMED_OUT, _TIMED_OUT_QUEUE, KafkaTimeoutError, KafkaJSRequestTimeoutError]
    codes: [7, -185, -166]
    messages:
      - 'local: timed out'
      - '(the|broker:) request timed out'
      - 'request exceeded the user-specified time limit'
      - 'request \w+\(key: \d+, version: \d+\) timed out'
      - 'timed out waiting for operation to finish'
      - 'transactional operation timed out'
    happened: No answer came in time. The error alone does not say which call timed out, or what the broker did.
    written: unknown
    data: A send or a commit that timed out may still have been carried out.
    log: They show whether a transaction was committed, was aborted or is still open, and which offsets were stored.
    steps:
      - Find the call in the stack trace.
      - If it was initTransactions, a commit or an abort, repeat the same call. But if librdkafka's error requires an
        abort (txn_requires_abort), abort the transaction.
      - If it was a consumer's offset commit, the offsets may have been stored. If they were not, records can be
        processed twice.

  - names: [CoordinatorNotAvailableException, NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS, GROUP_COORDINATOR_NOT_AVAILABLE,
      ErrConsumerCoordinatorNotAvailable, KafkaJSGroupCoordinatorNotFound, _WAIT_COORD, NotCoordinatorForGroupError,
      NotCoordinatorForConsumer]
    codes: [14, 15, 16, -180]
    messages:
      - 'coordinator (is )?not available'
      - 'broker: (not coordinator|coordinator load)'
      - 'not the correct coordinator'
      - 'coordinator is (still )?loading'
      - 'not coordinated by this broker'
      - 'failed to find (transaction|group) coordinator(?!.{0,200}authorization failed)'
      - 'coordinator .{0,200}is either not started or not valid'
      - 'local: waiting for coordinator'
    fallbacks:
      - 'coordinator .{0,200}is unavailable or invalid'
      - 'marking the coordinator .{0,200}dead'
      - 'coordinator (lookup|discovery) .{0,200}failed'
      - 'findcoordinator request (failed|hit)'
      - 'waiting for coordinator'
      - 'not coordinator'
      - 'transaction coordinator \d+ is unknown'
      - 'failed to send coordinator query'
    replaces: [Offset commit failed]
    happened: The client found no working coordinator for its transactional id or group. Clients retry by themselves.
    is_retried: true
    written: unknown
    sender: transactional_producer
    data: Nothing is lost by this error alone. A commit that got it may still take effect, because a coordinator
      also reports it after a write that too few replicas confirmed.
    log: They show which offsets were stored, and how a transaction ended if one had begun.
    causes:
      - name: moving
        text: The coordinator is moving or loading, because a broker has just started or stopped.
      - name: small_cluster
        text: The cluster has fewer than three brokers, so it cannot create its internal topics with the default
          settings.
        remedy: On the brokers, lower transaction.state.log.replication.factor and transaction.state.log.min.isr.
          For groups, also lower offsets.topic.replication.factor.
      - name: no_leader
        text: A partition of `__transaction_state` or `__consumer_offsets` has no leader, or too few replicas
          in sync.
      - name: unreachable
        text: The client cannot reach the broker that is its coordinator.
        remedy: Check that the client can reach every advertised listener.
    steps:
      - If the error stops within some seconds, you do not have to do anything.

  - names: [Leader has changed, NOT_LEADER_OR_FOLLOWER, NOT_LEADER_FOR_PARTITION, LEADER_NOT_AVAILABLE, FENCED_LEADER_EPOCH,
      UNKNOWN_LEADER_EPOCH, OFFSET_NOT_AVAILABLE]
    codes: [5, 6, 74, 75, 78]
    messages:
      - 'not (the )?leader for (that |some )?(topic-)?partition'
      - 'leader not available'
      - 'leader epoch (in the request )?is (older|newer)'
      - 'high watermark (is|has) not caught up'
      - 'middle of a leadership election'
      - 'broker is not the current leader'
    happened: The client and the broker disagree about the partition's leader, or the leader is not ready. Clients
      retry by themselves.
    is_retried: true
    written: unknown
    data: This error does not show a loss. A broker can also report it after it has appended a batch, and the new
      leader may have that batch. Without idempotence, the producer's retry then writes it twice.
    log: &stored They show which records and offsets were stored.
    steps:
      - If the error lasts, check that the partition has a leader, and whether its topic was created again.

  - names: [UnknownTopicOrPartitionException, UNKNOWN_TOPIC_OR_PART, UNKNOWN_TOPIC_ID, _UNKNOWN_PARTITION, _UNKNOWN_TOPIC]
    codes: [3, 100, -190, -188]
    messages:
      - 'unknown topic (or partition|id)'
      - 'does not host this topic'
      - 'local: unknown partition'
      - 'topic or partition .{0,260}does not exist'
      - 'local: unknown topic'
    happened: The broker does not know this topic or partition. Shortly after a topic was created, that is normal.
    written: unknown
    data: If the topic was deleted, its records and the groups' offsets are gone. Offsets that are stored elsewhere
      do not fit a new topic of the same name.
    log: *stored
    steps:
      - Check the name, the cluster and the number of partitions.

  - names: [No permission for a group or topic, GroupAuthorizationException, TopicAuthorizationException, GROUP_AUTHORIZATION_FAILED,
      TOPIC_AUTHORIZATION_FAILED]
    codes: [29, 30]
    messages:
      - '(group|topic) authorization fail'
      - 'not authorized to (access (group|topic)|commit|read from)'
    happened: The client's user has no permission for this group or topic.
    written: unknown
    data: The request was refused. If the permission was removed between two attempts of a send, the first one may
      have been written. After a refused offset commit, records can be processed twice.
    log: They show nothing of the refused request.
    steps:
      - A consumer needs Read on its group and its topics, and a producer needs Write on its topics. Spark generates
        its group ids, which begin with the option groupIdPrefix.
      - $acl_warning

  - names: [Lookup of offsets failed]
    messages:
      - 'failed to get offsets by times'
      - 'failed to query logical offset'
      - 'timeout expired while fetching topic metadata'
    fallbacks:
      - 'error in attempt \d+ getting kafka offsets'
    replaces: [TimeoutException]
    happened: The client could not find out which partitions a topic has, or where they start and end.
    written: not_a_write
    data: The lookup changes nothing. The consumer cannot start or continue without it.
    log: They show nothing of the lookup.
    steps:
      - Check that every partition has a leader, and that the client can reach all brokers with its security settings.

  - names: [Fetch session was lost, FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH]
    codes: [70, 71]
    messages:
      - 'fetch session (id was not found|epoch is invalid)'
    happened: The broker's cache of a consumer's partitions is gone or outdated. The consumer starts a new fetch session.
      This is not the session of a group.
    written: not_a_write
    data: Nothing is lost or duplicated.
    log: They show nothing of fetch sessions.
    steps:
      - If this is frequent, check the brokers' max.incremental.fetch.session.cache.slots.

  - names: [Connection to a broker failed]
    fallbacks:
      - 'errors\.(disconnect|network)exception|\bnetwork_exception'
      - 'broker transport failure'
      - '(broker connections|brokers) are down'
      - 'connection to node .{0,200}could not be established'
      - 'error sending fetch request'
      - 'disconnected before a response'
      - 'node -?\d+ (being )?disconnected'
      - '\|(broker)?fail\|'
      - 'bootstrap broker .{0,200}disconnected'
      - 'nobrokersavailable'
      - 'node \S+ connection failed'
      - '(read from|write to) broker errored'
      - 'no brokers available for (transactions|idempotent)'
    happened: The client could not connect to a broker, or lost its connection.
    is_retried: true
    written: unknown
    data: A send or a commit that was on its way may have been carried out. If the outage lasts longer than session.timeout.ms,
      a consumer loses its partitions.
    log: *stored
    steps:
      - If the error lasts, check the brokers, their advertised listeners and the client's security settings.
