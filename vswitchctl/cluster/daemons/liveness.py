"""Check whether the daemon of another host is running, and whether it is healthy.

A daemon that replies with an error is running but unhealthy. A failover must not wait for an unhealthy
daemon. A host must stay in the database as long as its daemon is running.

A silent daemon does not mean that its host is dead. `hosts/recovery/dead_hosts.py` decides that.
"""

from typing import Final

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.cluster.daemons.planned_absence import probe_daemon
from vswitchctl.errors import NotFound, RetryableError, Unreachable, VswitchctlError
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.runtime.time_scale import scaled

STATUS_PATH: Final = "/api/v1/hosts"

FAILOVER_TIMEOUT: Final = scaled(2.0)


def is_daemon_working(peers: Peers, host: str) -> bool:
    """Check whether a host's daemon reports its status promptly and without an error."""
    try:
        peers.ask(host, PeerRequest(STATUS_PATH, seconds=FAILOVER_TIMEOUT))
    except VswitchctlError:
        return False
    return True


def may_take_over(peers: Peers, host: str) -> bool:
    """Check whether a host's daemon works, or cannot be asked because no packet gets through to the host.

    A host without its management network would otherwise take all its peers for stopped, and run a gateway
    beside their elected gateway host.
    """
    return is_daemon_working(peers, host) or is_cut_off(peers, host)


def is_cut_off(peers: Peers, host: str) -> bool:
    """Check whether a host neither accepts nor refuses a connection over the management network."""
    try:
        registration = peers.registered().get(host)
    except Unreachable:
        return True
    if registration is None or not registration.address:
        return False
    error = probe_daemon(registration.address, FAILOVER_TIMEOUT)
    return error is not None and not isinstance(error, ConnectionRefusedError)


def is_host_alive(peers: Peers, host: str) -> bool:
    """Check whether a host's daemon sends any reply, even an error.

    A host that replies may still run its VMs, so no other host may take over their addresses.
    """
    try:
        peers.ask(host, PeerRequest(STATUS_PATH, seconds=FAILOVER_TIMEOUT))
    except VswitchctlError as error:
        return not isinstance(error, Unreachable | NotFound)
    return True


def is_host_silent(peers: Peers, host: str) -> bool:
    """Check whether a host should reply and does not. A host without `peer_listen` cannot be asked."""
    registration = peers.registered().get(host)
    return registration is None or (bool(registration.address) and not is_host_alive(peers, host))


def is_daemon_running(peers: Peers, host: str, timeout: float) -> bool:
    """Check whether a host's daemon is running by sending it a status request.

    Return True even if the daemon replies with a temporary error. If it replies with a permanent error, such
    as NotFound, raise that error.
    """
    try:
        peers.ask(host, PeerRequest(STATUS_PATH, seconds=timeout))
    except RetryableError as error:
        return not isinstance(error, Unreachable)
    return True
