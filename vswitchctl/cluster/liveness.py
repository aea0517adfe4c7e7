"""Check whether the daemon of another host is running, and whether it works.

The two checks differ if a daemon replies with an error. That daemon is not working, so a failover must not
wait for it. The daemon is still running, so its host must not be removed from the database.
"""

from __future__ import annotations

from typing import Final

from vswitchctl.cluster.peers import Peers
from vswitchctl.errors import RetryableError, Unreachable, VswitchctlError
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.time_scale import scaled

STATUS_PATH: Final = "/api/v1/hosts"

FAILOVER_TIMEOUT: Final = scaled(2.0)


def is_daemon_working(peers: Peers, host: str) -> bool:
    """Check whether a host's daemon reports its status promptly and without an error."""
    try:
        peers.ask(host, PeerRequest(STATUS_PATH, seconds=FAILOVER_TIMEOUT))
    except VswitchctlError:
        return False
    return True


def is_daemon_running(peers: Peers, host: str, timeout: float) -> bool:
    """Check whether a host's daemon is reachable. Raises NotFound and other permanent errors."""
    try:
        peers.ask(host, PeerRequest(STATUS_PATH, seconds=timeout))
    except RetryableError as error:
        return not isinstance(error, Unreachable)
    return True
