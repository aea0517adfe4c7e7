"""Read the networks of one libvirt connection, and notice when that connection has lost them for good.

With modular daemons, virtqemud opens one connection to virtnetworkd for each client, and never replaces it
(remoteOpenConn in src/remote/remote_daemon_dispatch.c). After a restart of virtnetworkd, the client's network
calls fail and its network events stop, although its own connection stays alive.
"""

import logging
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import libvirt

from vswitchctl.drivers.libvirt.domain_reader import read_networks
from vswitchctl.model.state.domains import LibvirtNetwork

LOG = logging.getLogger(__name__)


class NetworkReader:
    """Reads networks in the connection's thread, and calls `on_change` in libvirt's event thread."""

    def __init__(self, connection: Any, uri: str, on_change: Callable[[], None]) -> None:
        self._connection = connection
        self._uri = uri
        self._on_change = on_change
        self._subscription: int | None = None
        self._direct_connection: Any = None
        self._had_network_daemon = False
        self.is_unavailable = False
        """Whether the last read has returned None."""

    def read(self) -> dict[str, LibvirtNetwork] | None:
        """Return the networks by UUID. Raise libvirtError if only a new connection can help.

        Return None if libvirt cannot list the networks now. For example, a host need not run virtnetworkd.
        """
        # If the first call fails although it has worked before, the link to virtnetworkd is lost for good.
        is_broken = self._had_network_daemon
        try:
            self._connection.numOfNetworks()  # This call connects virtqemud to virtnetworkd.
            is_broken = False
            self._had_network_daemon = True
            self._subscribe()
            networks = read_networks(self._connection, self._uri)
        except libvirt.libvirtError as error:
            if is_broken or not self._connection.isAlive():
                raise
            LOG.debug("cannot read the networks of libvirt at %s: %s", self._uri, error)
            networks = None
        self.is_unavailable = networks is None
        return networks

    def _subscribe(self) -> None:
        """Ask for network events, and for the end of the network daemon. Try again after a failure."""
        # For a local URI, also connect directly to virtnetworkd: qemu:///system becomes network:///system.
        # That connection closes when the daemon exits.
        direct_uri, is_local = re.subn(r"^qemu(?=(\+unix)?:///)", "network", self._uri)
        try:
            if self._subscription is None:
                self._subscription = self._connection.networkEventRegisterAny(
                    None, libvirt.VIR_NETWORK_EVENT_ID_LIFECYCLE, lambda *_: self._on_change(), None
                )
            if is_local and self._direct_connection is None:
                self._direct_connection = libvirt.openReadOnly(direct_uri)
                self._direct_connection.registerCloseCallback(lambda *_: self._on_change(), None)
        except libvirt.libvirtError as error:
            LOG.debug("cannot watch the networks of libvirt at %s: %s", self._uri, error)

    def close(self) -> None:
        """Remove the callbacks, each of which would keep its connection open."""
        if self._subscription is not None:
            with suppress(libvirt.libvirtError):  # The daemon that had the subscription may be gone.
                self._connection.networkEventDeregisterAny(self._subscription)
        if self._direct_connection is not None:
            for release in (self._direct_connection.unregisterCloseCallback, self._direct_connection.close):
                with suppress(libvirt.libvirtError):
                    release()
