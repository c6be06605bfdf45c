"""A proxy in front of brokers that delays or repeats single requests. It never changes a byte."""

import socket
from contextlib import suppress
from enum import IntEnum
from threading import Event, Lock, Thread

WAIT_S = 90


class Api(IntEnum):
    PRODUCE = 0
    FETCH = 1
    METADATA = 3
    OFFSET_COMMIT = 8
    JOIN_GROUP = 11
    END_TXN = 26
    WRITE_TXN_MARKERS = 27
    TXN_OFFSET_COMMIT = 28


class Hold:
    """One request that the proxy holds back. Later requests of its connection wait behind it."""

    def __init__(self, api: int, containing: bytes) -> None:
        self._api = api
        self._containing = containing
        self._arrived = Event()
        self._decided = Event()
        self._is_released = False

    def wait(self) -> None:
        assert self._arrived.wait(WAIT_S), f"no request {self._api!r} arrived"

    def release(self) -> None:
        """Lets the request continue on its own connection."""
        self.wait()
        self._is_released = True
        self._decided.set()

    def disconnect(self) -> None:
        """Closes the connection of the sender, which then usually tries again."""
        self.wait()
        self._decided.set()

    def deliver(self) -> bytes:
        """Sends the request to its broker on a new connection, and returns the response."""
        self.wait()
        with socket.create_connection(self._address, WAIT_S) as broker:
            broker.sendall(self._request)
            return _read_frame(broker)

    def _matches(self, request: bytes) -> bool:
        return int.from_bytes(request[4:6]) == self._api and self._containing in request

    def _keep(self, request: bytes, address: tuple[str, int]) -> bool:
        """Blocks the connection, and returns whether it may continue."""
        self._request = request
        self._address = address
        self._arrived.set()
        self._decided.wait()
        return self._is_released


class Proxy:
    """Give it to a `Cluster`. The brokers advertise its ports, so they also use it among themselves."""

    def __init__(self) -> None:
        self._listeners: list[socket.socket] = []
        self._holds: list[Hold] = []
        self._lock = Lock()

    def listen(self, host: str, broker_port: int) -> int:
        """Returns a new port that leads to a broker."""
        listener = socket.create_server((host, 0))
        self._listeners.append(listener)
        Thread(target=self._accept, args=(listener, (host, broker_port)), daemon=True).start()
        return listener.getsockname()[1]

    def hold(self, api: int, containing: str = "") -> Hold:
        """Holds the next request of a kind that contains a text, such as a client id or a value."""
        hold = Hold(api, containing.encode())
        with self._lock:
            self._holds.append(hold)
        return hold

    def close(self) -> None:
        for listener in self._listeners:
            _shut_down(listener)
            listener.close()

    def _accept(self, listener: socket.socket, address: tuple[str, int]) -> None:
        with suppress(OSError):  # The proxy was closed.
            while True:
                sender, _ = listener.accept()
                Thread(target=self._pass_requests, args=(sender, address), daemon=True).start()

    def _pass_requests(self, sender: socket.socket, address: tuple[str, int]) -> None:
        """If either side fails, the other one sees a closed connection."""
        with suppress(OSError), sender, socket.create_connection(address) as broker:
            for connection in (sender, broker):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            responses = Thread(target=_pass_responses, args=(broker, sender), daemon=True)
            responses.start()
            try:
                while True:
                    request = _read_frame(sender)
                    hold = self._take_hold(request)
                    if hold and not hold._keep(request, address):
                        return
                    broker.sendall(request)
            finally:
                _shut_down(broker)
                responses.join()

    def _take_hold(self, request: bytes) -> Hold | None:
        with self._lock:
            for hold in self._holds:
                if hold._matches(request):
                    self._holds.remove(hold)
                    return hold
        return None


def _pass_responses(broker: socket.socket, sender: socket.socket) -> None:
    with suppress(OSError):
        while received := broker.recv(1 << 16):
            sender.sendall(received)
    _shut_down(sender)


def _shut_down(connection: socket.socket) -> None:
    with suppress(OSError):  # The other side was faster.
        connection.shutdown(socket.SHUT_RDWR)


def _read_frame(connection: socket.socket) -> bytes:
    size = _read_exactly(connection, 4)
    return size + _read_exactly(connection, int.from_bytes(size))


def _read_exactly(connection: socket.socket, size: int) -> bytes:
    content = bytearray()
    while len(content) < size:
        received = connection.recv(size - len(content))
        if not received:
            raise ConnectionError("the connection was closed")
        content += received
    return bytes(content)
