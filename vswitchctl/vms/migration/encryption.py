"""Choose how a live migration encrypts the memory and the disks of a VM.

The default is a tunnel through the connection between the libvirt daemons, because it needs no further
certificates or ports. If that tunnel is impossible or would not encrypt, QEMU uses TLS itself.

Only a request with `plain` is not encrypted. TLS from QEMU fails before anything is copied if a certificate
is missing. A transfer that is not TCP is refused, because QEMU does not encrypt RDMA.

The libvirt URI of a forwarded request cannot have parameters, because some make libvirt run a program. The
source asks the destination which transport to use and never falls back to another, because an attacker could
block TLS and then read the VM's memory.
"""

import re
from typing import Final

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.errors import UserError
from vswitchctl.model.state.domains import Transport
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.inventory import HostView
from vswitchctl.model.views.vms import MigrationRequest, MigrationWay

_ENCRYPTED_URI: Final = re.compile(r"qemu(\+(tls|ssh|libssh|libssh2))?://[^/]", re.IGNORECASE)
"""A URI with a host and without a transport means TLS (https://libvirt.org/uri.html)."""


def is_encrypted(uri: str) -> bool:
    """Return whether libvirt is known to encrypt its connection to a URI."""
    return _ENCRYPTED_URI.match(uri) is not None


def ask_transport(peers: Peers, host: str) -> Transport:
    """Ask a host on which transport its libvirt accepts connections. Raises Unreachable."""
    (line, *_) = peers.ask(host, PeerRequest("/api/v1/hosts")).lines()
    return HostView.model_validate_json(line).libvirt


def with_encryption[AnyWay: MigrationWay](way: AnyWay, *, is_connection_encrypted: bool) -> AnyWay:
    """Return the options with `tunnelled` or `tls`, unless they ask for plain text.

    Raises UserError if the given options would send plain text without asking for it.
    """
    if way.plain:
        return way
    if way.tunnelled:
        if is_connection_encrypted:
            return way
        raise UserError(
            "a tunnelled migration would send the VM's memory in plain text, because the connection to "
            "libvirt on the destination host is not encrypted",
            "enable libvirt's TLS socket as docs/how-to/migrate-a-vm.md describes, or use --tls instead of "
            "--tunnelled. To send plain text, add --plain",
        )
    transfer = way.transfer if isinstance(way, MigrationRequest) else None
    # QEMU ignores its certificates on RDMA, and libvirt cannot verify the other end of a Unix socket.
    if transfer is not None and not transfer.startswith("tcp:"):
        raise UserError(
            f"the memory transfer to '{transfer}' cannot be encrypted",
            "use a URI such as tcp://192.0.2.2. To send plain text, add --plain",
        )
    needs_own_connection = way.tls or way.post_copy or way.copy_disks or transfer is not None
    if needs_own_connection or not is_connection_encrypted:
        return way.model_copy(update={"tls": True})
    return way.model_copy(update={"tunnelled": True})
