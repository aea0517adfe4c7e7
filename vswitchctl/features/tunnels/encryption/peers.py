"""Choose the WireGuard peers of a host from its topologies and from the published keys."""

from collections.abc import Mapping
from typing import NamedTuple

from vswitchctl.drivers.netlink.wireguard.settings import Peer
from vswitchctl.model.document.vpn import KEY_PATTERN
from vswitchctl.reconcile.host_setting import Problem
from vswitchctl.topology.queries.encryption import EncryptedMesh, inner_address


class PeerChoice(NamedTuple):
    """The usable peers by host name, and the first problem of each topology that has a problem."""

    peers: dict[str, Peer]
    problems: dict[str, Problem]


def choose_peers(
    host: str, meshes: Mapping[str, EncryptedMesh], keys: Mapping[str, str], previous_keys: Mapping[str, str]
) -> PeerChoice:
    """Return one peer for each host at the other end of an encrypted tunnel.

    `keys` maps each host, including `host`, to its public key. If two hosts publish the same key, the host
    that has the key in `previous_keys` keeps it. A cloned host therefore cannot break existing tunnels.
    """
    key_owners = {key: name for name, key in previous_keys.items() if keys.get(name) == key}
    key_owners[keys[host]] = host
    address_owners = {inner_address(host): host}
    choice = PeerChoice({}, {})

    def add_peer(name: str, endpoint: str) -> Problem | None:
        key = keys.get(name, "")
        address = inner_address(name)
        if not KEY_PATTERN.fullmatch(key):
            reason = f"host '{name}' has not published a valid WireGuard key yet; check that its daemon runs"
            return Problem("waiting", reason)
        other = key_owners.setdefault(key, name)
        if other != name:
            return Problem(
                "failed",
                f"hosts '{other}' and '{name}' have the same WireGuard key; delete the file wireguard.key "
                f"in the state directory of host '{name}'",
            )
        other = address_owners.setdefault(address, name)
        if other != name:
            return Problem(
                "failed",
                f"the host names '{other}' and '{name}' result in the same address inside WireGuard; rename "
                "one of the two hosts",
            )
        peer = choice.peers.setdefault(name, Peer(key, endpoint, address))
        if peer.endpoint != endpoint:
            return Problem(
                "failed",
                f"another topology sends its encrypted tunnels for host '{name}' to {peer.endpoint} instead "
                f"of {endpoint}; give the host the same 'address' in all topologies with encryption",
            )
        return None

    for topology, mesh in meshes.items():
        for name, endpoint in mesh.peers.items():
            problem = add_peer(name, endpoint)
            if problem:
                choice.problems.setdefault(topology, problem)
    return choice
