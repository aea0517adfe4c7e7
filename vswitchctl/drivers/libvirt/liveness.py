"""Check quickly whether libvirtd responds. Keepalives would take 20 seconds to detect a hang."""

import threading
from collections.abc import Iterable
from concurrent.futures import Future, wait

import libvirt

from vswitchctl.drivers.libvirt.connection import Connection
from vswitchctl.runtime.plurals import counted


class LivenessCheck:
    """A health check for libvirtd. The class is not thread-safe.

    The check sends no new request on a connection until the previous request has finished.
    """

    def __init__(self, connections: Iterable[Connection]) -> None:
        self._connections = tuple(connections)
        self._calls: dict[str, Future[str]] = {}

    def problems(self, timeout: float) -> dict[str, str]:
        """Probe libvirtd at each URI, and return {URI: error message}. An empty message means success."""
        for connection in self._connections:
            if connection.uri not in self._calls or self._calls[connection.uri].done():
                call = self._calls[connection.uri] = Future[str]()
                threading.Thread(target=_call, args=(connection, call), name="libvirt", daemon=True).start()
        wait(self._calls.values(), timeout)
        silence = f"there was no reply within {counted(timeout, 'second')}"
        return {uri: call.result() if call.done() else silence for uri, call in self._calls.items()}


def _call(connection: Connection, result: Future[str]) -> None:
    connection.attempted.wait()
    handle = connection.handle
    if handle is None:
        result.set_result(connection.failure or "the daemon is not connected to libvirt")
        return
    try:
        # Probe with getLibVersion, which works even if libvirtd's regular worker threads are busy.
        # libvirt's src/remote/remote_protocol.x marks getLibVersion as a high-priority call.
        handle.getLibVersion()
    except libvirt.libvirtError as error:
        result.set_result(str(error))
    else:
        result.set_result("")
