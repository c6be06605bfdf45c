"""Sends Kafka's read-only requests. This is the only module that imports kafka-python.

The library encodes, decodes and computes the SASL exchanges. The sockets are plain blocking ones, because its own
connection manager reports every failed login as a timeout, and logs passwords and payloads at DEBUG.
FindCoordinator is never sent: it creates the internal topics.
"""

import io
import math
import os
import re
import socket
import ssl
import struct
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Self

from kafka import errors
from kafka.net.sasl import get_sasl_mechanism, msk, oauth
from kafka.protocol import admin, consumer, metadata
from kafka.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest

from pipeline.bronze.cluster.connection import Address, Connection
from pipeline.bronze.cluster.login.sasl import MSK_IAM, OAUTHBEARER, Sasl
from pipeline.bronze.cluster.login.tokens import LOGIN_PATIENCE_S, forget_token
from pipeline.bronze.cluster.messages import (
    ALL_NAMES,
    EARLIEST,
    EARLIEST_LOCAL,
    AclPattern,
    ActiveProducer,
    Configs,
    EpochOffset,
    Fetched,
    ListedGroup,
    LoginFailed,
    Metadata,
    PartitionInfo,
    Refusal,
    Resource,
    TopicPartition,
    Transaction,
    Unreachable,
    UnsupportedRequest,
)
from pipeline.model.attempts import grow_pauses, retry
from pipeline.model.grouping import group_rows
from pipeline.model.version import VERSION

type Answers[Answer] = dict[TopicPartition, Answer | Refusal]

_REGION_IN_HOST = re.compile(
    r"\.([a-z]{2,4}(?:-[a-z]+)+-[0-9]+)(?:\.[a-z]+)?\.amazonaws\.com(?:\.cn)?\.?$"
)
"""A service may follow the region, as in `eu-west-1.vpce.amazonaws.com`."""
_VERSIONS = {
    metadata.MetadataRequest: (4, 12),  # Before 4, naming a topic can create it.
    consumer.FetchRequest: (4, 13),
    consumer.ListOffsetsRequest: (2, 8),
    consumer.OffsetFetchRequest: (7, 8),  # 7 has added `require_stable`.
    admin.DescribeConfigsRequest: (1, 4),
    admin.DescribeLogDirsRequest: (1, 4),
    admin.DescribeAclsRequest: (1, 3),
    admin.DescribeProducersRequest: (0, 0),
    admin.ListGroupsRequest: (1, 4),
    admin.ListTransactionsRequest: (0, 0),
    admin.DescribeTransactionsRequest: (0, 0),
    SaslHandshakeRequest: (1, 1),
    SaslAuthenticateRequest: (0, 1),
}
"""Every request that is sent after ApiVersions, with its oldest and newest usable version."""
_CONSUMER = -1
_ANY_REPLICA = -2
_TOPIC_CONFIG = 2
_BROKER_CONFIG = 4
_SET_ON_TOPIC = 1
"""A `config_source`. Lower values mean that it is unknown (Kafka: `DescribeConfigsResponse.ConfigSource`)."""
_ANY = 1
_LITERAL = 3
_TLS_ALERT = b"\x15\x03"
_HOSTNAME_MISMATCHES = (62, 64)
CONTACT_PATIENCE_S = 3.0
"""How long no broker at all may answer. This is short, because a wrong address looks the same."""
_REMOTE_WAIT_MS = 10_000
"""Kafka 3.6 and 3.7 give a read from tiered storage only the request's `max_wait_ms`.

A read from the local log never waits, because the request asks for no minimum of bytes.
"""
_LARGEST_ANSWER_BYTES = 1 << 28
_LARGEST_RESPONSE_HEADER_BYTES = 1024
_TOO_MANY_LOGINS = "Too many connects"
"""Amazon MSK limits the rate of logins. Only these words tell its refusal from that of a wrong login."""


class _LoginThrottled(Unreachable):
    """The broker takes no further login at the moment."""


class _LoginRejected(LoginFailed):
    """The broker does not accept the password or the token."""


class Client:
    """Connections to the brokers of one cluster, opened when first needed.

    Threads may share a client if each talks to another broker. A request waits as long as the broker's last answer
    demanded (quotas). An error code is returned as a `Refusal`, and the caller decides whether to ask again.

    Args:
        brokers: `Metadata.brokers` of an earlier answer, which saves a task its bootstrap.

    Raises:
        Unreachable, LoginFailed, TokenUnavailable, UnsupportedRequest: from every request.
    """

    def __init__(
        self, connection: Connection, brokers: Mapping[int, Address] | None = None
    ) -> None:
        self.connection = connection
        self._brokers = dict(brokers or {})
        self._channels: dict[tuple[int | None, Address], _Channel] = {}
        self._is_cluster_down = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        for channel in self._channels.values():
            channel.close()

    @property
    def throttled_ms(self) -> int:
        """How long the brokers' quotas have made this client wait."""
        return sum(channel.throttled_ms for channel in self._channels.values())

    def read_metadata(self, topics: Iterable[str] | None = None) -> Metadata:
        """Returns the brokers and the partitions of some or all topics."""
        request = metadata.MetadataRequest
        named = None if topics is None else [request.MetadataRequestTopic(name=t) for t in topics]
        answer = self._ask_any(
            lambda channel: channel.ask(request, topics=named, allow_auto_topic_creation=False)
        )
        brokers = {broker.node_id: Address(broker.host, broker.port) for broker in answer.brokers}
        self._brokers |= brokers
        partitions = (
            PartitionInfo(
                topic=topic.name,
                partition=row.partition_index,
                topic_id=topic.topic_id if topic.topic_id and topic.topic_id.int else None,
                leader=row.leader_id if row.leader_id in brokers else None,
                leader_epoch=row.leader_epoch,
                replicas=tuple(row.replica_nodes),
                in_sync_replicas=tuple(row.isr_nodes),
            )
            for topic in answer.topics
            for row in topic.partitions
        )
        return Metadata(
            answer.cluster_id,
            brokers,
            dict(sorted((partition.key, partition) for partition in partitions)),
            {topic.name: refusal for topic in answer.topics if (refusal := _read_error(topic))},
        )

    def read_features(self) -> dict[str, int]:
        """Returns the present feature levels, such as `transaction.version`."""
        return self._ask_any(lambda channel: channel.open().features)

    def list_offsets(
        self,
        broker: int,
        partitions: Iterable[PartitionInfo],
        timestamp_ms: int,
        *,
        read_committed: bool = False,
        any_replica: bool = False,
    ) -> Answers[EpochOffset]:
        """Returns the first offsets at or after a time, or at `EARLIEST`, `EARLIEST_LOCAL` or `LATEST`.

        `LATEST` is the high watermark; with `read_committed` the last stable offset; with `any_replica`, which
        followers answer too, the log end.
        """
        request = consumer.ListOffsetsRequest
        channel = self._find_channel(broker)
        if timestamp_ms == EARLIEST_LOCAL and channel.choose_version(request) < 8:
            timestamp_ms = EARLIEST  # Such a broker has no tiered storage.
        topic_type = request.ListOffsetsTopic
        topics = _group_by_topic(
            partitions,
            lambda partition: topic_type.ListOffsetsPartition(
                partition_index=partition.partition,
                current_leader_epoch=partition.leader_epoch,
                timestamp=timestamp_ms,
            ),
        )
        answer = channel.ask(
            request,
            replica_id=_ANY_REPLICA if any_replica else _CONSUMER,
            isolation_level=int(read_committed),
            topics=[topic_type(name=name, partitions=rows) for name, rows in topics],
        )
        return _read_partitions(answer, lambda row: EpochOffset(row.offset, row.leader_epoch))

    def fetch(
        self,
        broker: int,
        offsets: Mapping[PartitionInfo, int],
        *,
        max_bytes: int = 1 << 20,
        partition_max_bytes: int = 1 << 20,
        read_committed: bool = False,
    ) -> Answers[Fetched]:
        """Reads batches of a leader or follower. Under a quota, the answer has no partitions.

        With `read_committed`, they end at the last stable offset. They still include the aborted ones.
        """
        request = consumer.FetchRequest
        channel = self._find_channel(broker)
        topic_ids = {partition.topic: partition.topic_id for partition in offsets}
        names = {topic_id: name for name, topic_id in topic_ids.items()}
        topics = _group_by_topic(
            offsets,
            lambda partition: request.FetchTopic.FetchPartition(
                partition=partition.partition,
                current_leader_epoch=partition.leader_epoch,
                fetch_offset=offsets[partition],
                partition_max_bytes=partition_max_bytes,
            ),
        )
        answer = channel.ask(
            request,
            # From 13 on, topics are named by id, so a re-created topic is refused.
            version=min(channel.choose_version(request), 12 if None in names else 13),
            max_wait_ms=min(_REMOTE_WAIT_MS, int(500 * self.connection.request_timeout_s)),
            min_bytes=0,
            max_bytes=max_bytes,
            isolation_level=int(read_committed),
            topics=[
                request.FetchTopic(topic=name, topic_id=topic_ids[name], partitions=rows)
                for name, rows in topics
            ],
        )
        if refusal := _read_error(answer):
            return {partition.key: refusal for partition in offsets}
        return {
            TopicPartition(topic.topic or names[topic.topic_id], row.partition_index): (
                _read_error(row)
                or Fetched(
                    row.records or b"",
                    row.log_start_offset,
                    row.last_stable_offset,
                    row.high_watermark,
                    row.preferred_read_replica if row.preferred_read_replica >= 0 else None,
                    _read_aborts(row.aborted_transactions) if read_committed else None,
                )
            )
            for topic in answer.responses
            for row in topic.partitions
        }

    def describe_topic_configs(
        self, topics: Sequence[str], keys: Sequence[str]
    ) -> dict[str, Configs | Refusal]:
        """Returns some settings of each topic."""
        return self._ask_any(
            lambda channel: _describe_configs(channel, _TOPIC_CONFIG, topics, keys)
        )

    def describe_broker_configs(self, broker: int, keys: Sequence[str]) -> Configs | Refusal:
        """Returns some settings of a broker."""
        name = str(broker)
        return _describe_configs(self._find_channel(broker), _BROKER_CONFIG, [name], keys)[name]

    def read_log_sizes(self, broker: int) -> dict[TopicPartition, int] | Refusal:
        """Returns the bytes of each replica on a broker's disks. Before 3.2, a missing permission gives none."""
        answer = self._find_channel(broker).ask(admin.DescribeLogDirsRequest, topics=None)
        return _read_error(answer) or {
            TopicPartition(topic.name, row.partition_index): row.partition_size
            for log_dir in answer.results
            for topic in log_dir.topics
            for row in topic.partitions
            if not row.is_future_key
        }

    def describe_producers(
        self, broker: int, partitions: Iterable[PartitionInfo]
    ) -> Answers[list[ActiveProducer]]:
        """Returns the producers with an open transaction. A follower answers too, without saying that it follows."""
        answer = self._find_channel(broker).ask(
            admin.DescribeProducersRequest,
            topics=_group_by_topic(partitions, lambda partition: partition.partition),
        )
        return _read_partitions(
            answer,
            lambda row: [
                ActiveProducer(
                    producer.producer_id,
                    producer.producer_epoch,
                    producer.current_txn_start_offset,
                    producer.last_timestamp,
                    producer.coordinator_epoch,
                )
                for producer in row.active_producers
                if producer.current_txn_start_offset >= 0
            ],
        )

    def list_transactions(self, broker: int, *, producer_ids: Iterable[int]) -> list[str] | Refusal:
        """Returns the transactional ids of a broker's coordinators. Ids without Describe are left out."""
        answer = self._find_channel(broker).ask(
            admin.ListTransactionsRequest,
            state_filters=[],
            producer_id_filters=list(producer_ids),
        )
        return _read_error(answer) or [row.transactional_id for row in answer.transaction_states]

    def describe_transactions(
        self, broker: int, transactional_ids: Iterable[str]
    ) -> dict[str, Transaction | Refusal]:
        """Returns the state of each id. Topics without Describe are left out of its partitions."""
        answer = self._find_channel(broker).ask(
            admin.DescribeTransactionsRequest, transactional_ids=list(transactional_ids)
        )
        return {
            row.transactional_id: _read_error(row)
            or Transaction(
                transactional_id=row.transactional_id,
                producer_id=row.producer_id,
                producer_epoch=row.producer_epoch,
                state=row.transaction_state,
                start_ms=row.transaction_start_time_ms,
                timeout_ms=row.transaction_timeout_ms,
                partitions=tuple(
                    TopicPartition(topic.topic, partition)
                    for topic in row.topics
                    for partition in topic.partitions
                ),
            )
            for row in answer.transaction_states
        }

    def list_groups(self, broker: int) -> dict[str, ListedGroup] | Refusal:
        """Returns the groups of a broker's coordinators: all with Describe on the cluster, else those with Describe."""
        answer = self._find_channel(broker).ask(admin.ListGroupsRequest)
        return _read_error(answer) or {
            row.group_id: ListedGroup(row.protocol_type, row.group_state) for row in answer.groups
        }

    def fetch_group_offsets(
        self, broker: int, groups: Mapping[str, Iterable[TopicPartition] | None]
    ) -> dict[str, Answers[int] | Refusal]:
        """Returns the stable offsets of some partitions of each group. None means all with an offset."""
        request = consumer.OffsetFetchRequest
        group_type = request.OffsetFetchRequestGroup
        channel = self._find_channel(broker)
        if channel.choose_version(request) < 8:  # Such a request has only one group.
            by_group = {
                group: channel.ask(
                    request,
                    group_id=group,
                    topics=_name_topics(request.OffsetFetchRequestTopic, keys),
                    require_stable=True,
                )
                for group, keys in groups.items()
            }
        else:
            rows = [
                group_type(
                    group_id=group, topics=_name_topics(group_type.OffsetFetchRequestTopics, keys)
                )
                for group, keys in groups.items()
            ]
            answers = channel.ask(request, groups=rows, require_stable=True).groups
            by_group = {answer.group_id: answer for answer in answers}
        return {
            group: _read_error(answer)
            or _read_partitions(answer, lambda row: int(row.committed_offset))
            for group, answer in by_group.items()
        }

    def list_acl_patterns(self, resource: Resource) -> list[AclPattern] | Refusal:
        """Returns the names and prefixes that have an ACL, whatever it allows or denies to whom."""
        answer = self._ask_any(
            lambda channel: channel.ask(
                admin.DescribeAclsRequest,
                resource_type_filter=resource.value,
                resource_name_filter=None,
                pattern_type_filter=_ANY,
                principal_filter=None,
                host_filter=None,
                operation=_ANY,
                permission_type=_ANY,
            )
        )
        if answer.error_code == errors.SecurityDisabledError.errno:
            return []
        return _read_error(answer) or [
            ALL_NAMES
            if (row.resource_name, row.pattern_type) == ("*", _LITERAL)
            else AclPattern(row.resource_name, is_prefix=row.pattern_type != _LITERAL)
            for row in answer.resources
        ]

    def _find_channel(self, broker: int) -> _Channel:
        if broker not in self._brokers:
            self.read_metadata(())
        if broker not in self._brokers:
            raise Unreachable(f"broker {broker} is not among the cluster's live brokers")
        return self._get_channel(broker, self._brokers[broker])

    def _get_channel(self, broker: int | None, address: Address) -> _Channel:
        if (broker, address) not in self._channels:
            self._channels[broker, address] = _Channel(self.connection, broker, address)
        return self._channels[broker, address]

    def _ask_any[Answer](self, ask: Callable[[_Channel], Answer]) -> Answer:
        """Waits briefly if no broker answers, but only once for each outage."""
        try:
            answer = retry(
                lambda: self._ask_in_turn(ask),
                may_pass=lambda error: isinstance(error, Unreachable),
                pauses_s=grow_pauses(),
                limit_s=0 if self._is_cluster_down else CONTACT_PATIENCE_S,
            )
        except Unreachable:
            self._is_cluster_down = True
            raise
        self._is_cluster_down = False
        return answer

    def _ask_in_turn[Answer](self, ask: Callable[[_Channel], Answer]) -> Answer:
        """Asks the first broker that answers, beginning with those that are connected."""
        channels = [self._get_channel(None, address) for address in self.connection.bootstrap]
        channels += [self._get_channel(*broker) for broker in self._brokers.items()]
        failures = []
        for channel in sorted(channels, key=lambda channel: not channel.is_open):
            try:
                return ask(channel)
            except Unreachable as failure:
                failures.append(failure)
        if self.connection.ignored_login and not self._brokers:
            raise Unreachable(f"{failures[0]}. {self.connection.ignored_login}")
        raise failures[0]


class _Channel:
    """One connection, with one request at a time."""

    def __init__(self, connection: Connection, broker: int | None, address: Address) -> None:
        self._connection = connection
        self._broker = broker
        self._address = address
        self._socket: socket.socket | None = None
        self._versions: dict[int, tuple[int, int]] = {}
        self._correlation_id = 0
        self._throttled_until = 0.0
        self.throttled_ms = 0
        self.features: dict[str, int] = {}
        self._session_end = math.inf
        self._has_answered = False

    def __str__(self) -> str:
        target = self._connection.map_address(self._address)
        name = "" if self._broker is None else f"broker {self._broker} at its advertised address "
        return f"{name}{self._address}" + ("" if target == self._address else f" through {target}")

    @property
    def is_open(self) -> bool:
        return self._socket is not None

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def open(self) -> Self:
        if time.monotonic() > self._session_end:
            self.close()
        if self._socket is None:
            try:
                self._connect_with_retries()
            except BaseException:
                self.close()
                raise
        return self

    def choose_version(self, request_type: Any) -> int:
        oldest, newest = _VERSIONS[request_type]
        first, last = self.open()._versions.get(request_type.API_KEY, (0, -1))
        if max(oldest, first) > min(newest, last):
            name = request_type.name.removesuffix("Request")
            raise UnsupportedRequest(
                f"{self} does not support the request {name}. Either it is too old, or it is not a Kafka broker"
            )
        return min(newest, last)

    def ask(self, request_type: Any, **fields: Any) -> Any:
        if (wait_s := self._throttled_until - time.monotonic()) > 0:
            time.sleep(wait_s)
        fields.setdefault("version", self.choose_version(request_type))
        try:
            answer = self._exchange(request_type(**fields))
        except OSError as error:
            self.close()
            is_closed = isinstance(error, ConnectionError | ssl.SSLEOFError)
            if is_closed and self._has_answered:  # Brokers close idle connections.
                return self.ask(request_type, **fields)
            message = f"{self} did not answer ({_explain(error)})"
            if is_closed and self._connection.sasl is None:
                message += (
                    ". If this listener requires SASL, set security.protocol in the "
                    "file that you pass with --command-config"
                )
            raise Unreachable(message) from None
        self._has_answered = True
        self.throttled_ms += answer.throttle_time_ms
        self._throttled_until = time.monotonic() + answer.throttle_time_ms / 1000
        return answer

    def _connect_with_retries(self) -> None:
        sasl = self._connection.sasl
        try:
            self._connect_when_admitted()
        except _LoginRejected:
            if sasl is None or sasl.token_request is None:
                raise
            forget_token(sasl.token_request)  # A kept token may have been revoked.
            self._connect_when_admitted()

    def _connect_when_admitted(self) -> None:
        """Connects and logs in. If the broker is too busy for a login, it tries again on a new connection."""

        def connect_anew() -> None:
            self.close()
            self._connect()

        retry(
            connect_anew,
            may_pass=lambda error: isinstance(error, _LoginThrottled),
            pauses_s=grow_pauses(),
            limit_s=LOGIN_PATIENCE_S,
        )

    def _connect(self) -> None:
        connection = self._connection
        self._session_end = math.inf
        self._has_answered = False
        try:
            target = connection.map_address(self._address)
            self._socket = socket.create_connection(target, connection.connect_timeout_s)
        except (OSError, UnicodeError) as error:
            message = f"cannot reach {self} ({_explain(error)})"
            if self._broker is not None:
                message += (
                    ". If the broker is running and you can reach it at another "
                    f"address, add --map-address {self._address}=HOST:PORT"
                )
            raise Unreachable(message) from None
        try:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if connection.tls is not None:
                context = connection.tls.build_context()
                self._socket = context.wrap_socket(self._socket, server_hostname=self._address.host)
            self._read_versions()
            self._socket.settimeout(connection.request_timeout_s)
            if connection.sasl is not None:
                self._log_in(connection.sasl)
        except OSError as error:
            raise self._explain_handshake(error) from None

    def _explain_handshake(self, error: OSError) -> LoginFailed | Unreachable:
        if isinstance(error, ssl.SSLCertVerificationError):
            if error.verify_code in _HOSTNAME_MISMATCHES:
                return LoginFailed(
                    f"the TLS certificate of {self} is not valid for the name "
                    f"{self._address.host}. Use the host name that the certificate contains. If "
                    "you cannot reach that name from here, also add --map-address."
                )
            return LoginFailed(
                f"the TLS certificate of {self} is not trusted ({error.verify_message}). Check the certificate, and "
                "that the truststore in ssl.truststore.location contains its certificate authority."
            )
        if isinstance(error, ssl.SSLError) and "ALERT" in (error.reason or ""):
            return LoginFailed(
                f"{self} refused the TLS handshake ({_explain(error)}). It may require a client "
                "certificate that it trusts. Check ssl.keystore.location."
            )
        hint = "the port and security.protocol"
        if self._connection.tls is not None:
            hint = "the port, security.protocol and the client certificate (ssl.keystore.location)"
        return Unreachable(
            f"{self} did not answer ({_explain(error)}). If the broker is running, check {hint}"
        )

    def _log_in(self, sasl: Sasl) -> None:
        handshake = SaslHandshakeRequest[self.choose_version(SaslHandshakeRequest)]
        offer = self._exchange(handshake(sasl.mechanism))
        if offer.error_code:
            raise LoginFailed(
                f"{self} does not accept the SASL mechanism {sasl.mechanism}. It offers "
                f"{', '.join(offer.mechanisms) or 'no mechanism'}. Check security.protocol and sasl.mechanism."
            )
        request = SaslAuthenticateRequest[self.choose_version(SaslAuthenticateRequest)]
        mechanism = _start_mechanism(sasl, self._address.host)
        while not mechanism.is_done():
            answer = self._exchange(request(mechanism.auth_bytes()))
            if answer.error_code and _TOO_MANY_LOGINS in (answer.error_message or ""):
                raise _LoginThrottled(
                    f"{self} limits the rate of logins, and kept refusing this one ({_TOO_MANY_LOGINS})"
                )
            if answer.error_code:
                # The broker's own message may quote what was sent.
                wrong = "user name or password" if "password" in sasl.options else "token"
                raise _LoginRejected(
                    f"authentication with {sasl.mechanism} failed at {self}: the broker "
                    f"rejected the {wrong}. Check sasl.jaas.config."
                )
            try:
                mechanism.receive(answer.auth_bytes)
            except ValueError, KeyError:
                raise LoginFailed(
                    f"authentication with {sasl.mechanism} failed, because {self} sent an invalid answer."
                ) from None
            if answer.session_lifetime_ms > 0:  # The broker ends the session then (KIP-368).
                self._session_end = time.monotonic() + 0.8 * answer.session_lifetime_ms / 1000

    def _read_versions(self) -> None:
        answer = self._exchange(metadata.ApiVersionsRequest[3]("kafka-transaction-audit", VERSION))
        if answer.error_code:
            answer = self._exchange(metadata.ApiVersionsRequest[0]())
        self._versions = {
            row.api_key: (row.min_version, row.max_version) for row in answer.api_keys
        }
        self.features = {row.name: row.max_version_level for row in answer.finalized_features or ()}

    def _exchange(self, request: Any) -> Any:
        assert self._socket is not None
        self._correlation_id = (self._correlation_id + 1) % 2**31
        request.with_header(self._correlation_id, self._connection.client_id)
        self._socket.sendall(request.encode(header=True, framed=True))
        prefix = bytes(self._receive(4))
        if prefix.startswith(_TLS_ALERT):
            raise LoginFailed(
                f"{self} expects TLS. Set security.protocol to SSL or SASL_SSL in "
                f"the file that you pass with --command-config. {self._connection.ignored_login}".rstrip()
            )
        size = int.from_bytes(prefix)
        if size > _LARGEST_ANSWER_BYTES:
            raise ConnectionError("its answer is not in Kafka's protocol")
        frame = self._receive(size)
        response_type = request.header.get_response_class()
        header = io.BytesIO(frame[:_LARGEST_RESPONSE_HEADER_BYTES])
        try:
            if response_type.parse_header(header).correlation_id != self._correlation_id:
                raise ConnectionError("it answered another request")
            return response_type.decode(frame[header.tell() :])
        except ValueError, IndexError, struct.error:
            raise ConnectionError("its answer is not in Kafka's protocol") from None

    def _receive(self, size: int) -> memoryview:
        assert self._socket is not None
        buffer = memoryview(bytearray(size))
        filled = 0
        while filled < size:
            received = self._socket.recv_into(buffer[filled:])
            if not received:
                raise ConnectionResetError("it closed the connection")
            filled += received
        return buffer


@oauth.AbstractTokenProvider.register
class _TokenProvider:
    def __init__(self, sasl: Sasl) -> None:
        self.token = sasl.fetch_token
        self.extensions = lambda: sasl.select_options("extension_")


def _start_mechanism(sasl: Sasl, host: str) -> Any:
    mechanism_type = get_sasl_mechanism(sasl.mechanism)
    if sasl.mechanism == OAUTHBEARER:
        return mechanism_type(sasl_oauth_token_provider=_TokenProvider(sasl))
    if sasl.mechanism == MSK_IAM:
        mechanism = mechanism_type(host=host, security_protocol="SASL_SSL")
        # The library's own signing knows neither the profile nor the region in the host name.
        mechanism.auth_bytes = lambda: _sign_msk_login(sasl, host)
        return mechanism
    user = sasl.options["username"]
    if sasl.mechanism.startswith("SCRAM"):
        user = user.replace("=", "=3D").replace(",", "=2C")  # RFC 5802
    return mechanism_type(
        sasl_mechanism=sasl.mechanism,
        sasl_plain_username=user,
        sasl_plain_password=sasl.options["password"],
    )


def _sign_msk_login(sasl: Sasl, host: str) -> bytes:
    from botocore.exceptions import BotoCoreError, ClientError
    from botocore.session import Session

    in_host = _REGION_IN_HOST.search(host)
    try:
        session = Session(profile=sasl.options.get("awsProfileName"))
        # The Java client reads AWS_REGION, but botocore does not.
        own_region = os.environ.get("AWS_REGION") or session.get_config_variable("region")
        region = in_host[1] if in_host else own_region
        if not region or (credentials := session.get_credentials()) is None:
            raise LoginFailed(
                f"{MSK_IAM} needs AWS credentials and a region, but at least one of them is missing. Provide "
                "credentials, for example with AWS_PROFILE, and set AWS_REGION."
            )
        keys = credentials.get_frozen_credentials()
    except (BotoCoreError, ClientError) as error:
        raise LoginFailed(
            f"the AWS credentials for {MSK_IAM} could not be loaded ({type(error).__name__}). "
            "Check awsProfileName in sasl.jaas.config, or AWS_PROFILE."
        ) from None
    signer = msk.AwsMskIamClient(host, keys.access_key, keys.secret_key, region, keys.token)
    return bytes(signer.first_message())


def _explain(error: Exception) -> str:
    if isinstance(error, TimeoutError):
        return "timed out"
    if isinstance(error, ssl.SSLError):
        return (error.reason or "it closed the connection").lower().replace("_", " ")
    return getattr(error, "strerror", None) or str(error)


def _read_error(row: Any) -> Refusal | None:
    if not row.error_code:
        return None
    if row.error_code == errors.UnknownError.errno:
        # A failed read of tiered storage gives this, and the Java consumer asks again (Kafka: `FetchCollector`).
        return Refusal("UNKNOWN_SERVER_ERROR", is_retriable=True)
    error = errors.for_code(row.error_code)
    return Refusal(error.message or f"error {row.error_code}", error.retriable)


def _group_by_topic[Place: (PartitionInfo, TopicPartition), T](
    partitions: Iterable[Place], build_row: Callable[[Place], T]
) -> list[tuple[str, list[T]]]:
    by_topic = group_rows(partitions, lambda partition: partition.topic)
    return [(topic, list(map(build_row, own))) for topic, own in by_topic.items()]


def _name_topics(topic_type: Any, keys: Iterable[TopicPartition] | None) -> list[Any] | None:
    if keys is None:
        return None
    return [
        topic_type(name=name, partition_indexes=numbers)
        for name, numbers in _group_by_topic(keys, lambda key: key.partition)
    ]


def _read_partitions[T](answer: Any, read_row: Callable[[Any], T]) -> Answers[T]:
    return {
        TopicPartition(topic.name, row.partition_index): _read_error(row) or read_row(row)
        for topic in answer.topics
        for row in topic.partitions
    }


def _read_aborts(rows: Sequence[Any] | None) -> list[tuple[int, int]] | None:
    return None if rows is None else [(row.producer_id, row.first_offset) for row in rows]


def _read_configs(rows: Sequence[Any]) -> Configs:
    values = {row.name: row.value for row in rows if row.value is not None}
    if any(row.config_source < _SET_ON_TOPIC for row in rows):
        return Configs(values)
    return Configs(values, frozenset(row.name for row in rows if row.config_source > _SET_ON_TOPIC))


def _describe_configs(
    channel: _Channel, resource_type: int, names: Sequence[str], keys: Sequence[str]
) -> dict[str, Configs | Refusal]:
    resources = [(resource_type, name, list(keys)) for name in names]
    return {
        result.resource_name: _read_error(result) or _read_configs(result.configs)
        for result in channel.ask(admin.DescribeConfigsRequest, resources=resources).results
    }
