"""Requests to whichever broker of a cluster they are for."""

from functools import partial
from typing import Any

from kafka.protocol.metadata import FindCoordinatorRequest, MetadataRequest
from kafka.protocol.producer import ProduceRequest

from tests.lab.broker import HOST, Cluster
from tests.lab.raw import Raw, Refused

ANSWER_S = 15


class Routed:
    """Connections to the brokers of a cluster; leaders and coordinators are looked up after a failure."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._connections: dict[int, Raw] = {}
        self._places: dict[tuple[str, object], int] = {}

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()
        self._connections.clear()

    def ask(self, request: Any) -> Any:
        """Returns the response of the leader (Produce) or of the coordinator (all else).

        Raises:
            Refused: nobody answers; it may be tried again.
        """
        if isinstance(request, ProduceRequest):
            topic, ((partition, _),) = request.topic_data[0]
            key: tuple[str, object] = (topic, partition)
            find = partial(_find_leader, topic=topic, partition=partition)
        else:
            name = _get_transactional_id(request)
            key, find = ("coordinator", name), partial(_find_coordinator, transactional_id=name)
        try:
            if key not in self._places:
                self._places[key] = find(self._connect_to_any())
            answer = self._connect(self._places[key]).ask(request)
        except OSError as error:
            self.forget()
            raise Refused("NotCoordinatorError") from error
        if _is_elsewhere(answer):
            self._places.pop(key, None)
        return answer

    def forget(self) -> None:
        """Drops all connections and routes, after a broker has failed."""
        self.close()
        self._places.clear()

    def find_coordinator(self, transactional_id: str) -> int:
        """Returns the broker that coordinates an id. Raises `Refused` while there is none."""
        return _find_coordinator(self._connect_to_any(), transactional_id)

    def _connect_to_any(self) -> Raw:
        for broker in self._cluster.brokers:
            if broker.is_running and not broker.is_paused:
                try:
                    return self._connect(broker.node)
                except OSError:
                    continue
        raise ConnectionError("no broker answers")

    def _connect(self, node: int) -> Raw:
        if node not in self._connections:
            port = self._cluster.brokers[node - 1].port
            self._connections[node] = Raw(HOST, port, ANSWER_S)
        return self._connections[node]


def _get_transactional_id(request: Any) -> str:
    for name in ("transactional_id", "v3_and_below_transactional_id", "key"):
        value = getattr(request, name, None)
        if value:
            return str(value)
    raise TypeError(f"not a request of a transaction: {request}")


def _find_leader(raw: Raw, topic: str, partition: int) -> int:
    (metadata,) = raw.ask(MetadataRequest[4](topics=[(topic,)])).topics
    for entry in metadata.partitions:
        if entry.partition_index == partition and entry.leader_id > 0:
            return int(entry.leader_id)
    raise Refused("LeaderNotAvailableError")


def _find_coordinator(raw: Raw, transactional_id: str) -> int:
    response = raw.ask(FindCoordinatorRequest[2](transactional_id, 1))
    if response.error_code != 0 or response.node_id < 1:
        raise Refused("CoordinatorNotAvailableError")
    return int(response.node_id)


def _is_elsewhere(answer: Any) -> bool:
    """Whether the response has an error, which may mean that another broker is responsible."""
    codes = [getattr(answer, "error_code", 0)]
    for topic in getattr(answer, "responses", None) or ():
        codes += [partition.error_code for partition in topic.partition_responses]
    for topic in getattr(answer, "results_by_topic_v3_and_below", None) or ():
        codes += [result.partition_error_code for result in topic.results_by_partition]
    return any(codes)
