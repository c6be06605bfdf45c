"""The line that explains an unforeseen error."""

import socket
from unittest import mock

import pytest
from py4j.clientserver import ClientServerConnection, JavaParameters, PythonParameters

from jobs.failures import CommandLog


def test_a_dead_jvm_is_told_from_another_refused_connection(tmp_path):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = unused.getsockname()
        connection = ClientServerConnection(
            JavaParameters(*address), PythonParameters(), mock.Mock(), None, None
        )
        with pytest.raises(ConnectionRefusedError) as of_jvm:
            connection.connect_to_java_server()
        with pytest.raises(ConnectionRefusedError) as other:
            socket.create_connection(address)
    log = CommandLog(str(tmp_path))
    assert "JVM" in log.describe(of_jvm.value)
    assert "JVM" not in log.describe(other.value)
