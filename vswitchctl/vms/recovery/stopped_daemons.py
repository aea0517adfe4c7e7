"""Find the VMs that have left a living host whose daemon is stopped, and so cannot hand them over.

The claim of the VM's new host proves nothing. A member therefore asks the old host's libvirt, over the
connection that migrations use.
"""

import threading
from collections.abc import Collection
from concurrent.futures import Future
from typing import Final

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.drivers.libvirt.remote_domains import find_departed_domains
from vswitchctl.errors import Unreachable
from vswitchctl.model.identifiers import split_socket_address
from vswitchctl.runtime.time_scale import scaled

REPLY_TIMEOUT: Final = scaled(3.0)


class StoppedDaemons:
    """Asks the libvirt daemons of other hosts about their VMs. The class is not thread-safe."""

    def __init__(self, peers: Peers, libvirt_uris: Collection[str]) -> None:
        self._peers = peers
        self._has_several_libvirts = len(libvirt_uris) > 1
        self._calls: dict[str, Future[set[str]]] = {}

    def find_departed(self, host: str, domains: Collection[str]) -> set[str]:
        """Return each of the given domains that certainly does not run on `host`. Raises Unreachable."""
        if self._has_several_libvirts:
            raise Unreachable("the hosts have several libvirt daemons, and only one of them can be asked")
        registration = self._peers.registered().get(host)
        if registration is None or not registration.address:
            raise Unreachable(f"the address of host {host} is unknown")
        silence = Unreachable(f"libvirt on host {host} does not reply")
        # A late reply is never used, because the VM may have started again since.
        if host in self._calls and not self._calls[host].done():
            raise silence
        call = self._calls[host] = Future[set[str]]()
        arguments = call, split_socket_address(registration.address).host, domains
        threading.Thread(target=_ask, args=arguments, name="remote libvirt", daemon=True).start()
        try:
            return call.result(REPLY_TIMEOUT)
        except TimeoutError:
            raise silence from None


def _ask(call: Future[set[str]], address: str, domains: Collection[str]) -> None:
    try:
        call.set_result(find_departed_domains(address, domains))
    except Exception as error:  # noqa: BLE001 - The waiting thread raises the error.
        call.set_exception(error)
