"""Validate a topology that has an encrypted overlay."""

from collections.abc import Iterator

from vswitchctl.model.document.placement import is_switch, placement, tunnel_ends
from vswitchctl.topology.checks.feature_hooks import CheckHooks
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.queries.encryption import WIREGUARD_PORT, encrypted_overlays, inner_address


def check_all_tunnels_are_encrypted(subject: Subject) -> Iterator[Issue]:
    """Refuse unencrypted tunnels beside encrypted tunnels, because a failover may use any tunnel."""
    overlays = encrypted_overlays(subject.topology)
    if not overlays:
        return
    plain_ends = [end for end in tunnel_ends(subject.topology) if end.mesh not in overlays]
    risk = f"so the traffic of the encrypted overlay '{overlays[0]}' could cross the underlay unencrypted"
    for name in sorted({end.mesh for end in plain_ends if end.mesh}):
        remedy = f"add 'encryption: wireguard' to overlay '{name}'"
        yield Issue(("nodes", name), f"overlay '{name}' is not encrypted, {risk}", remedy)
    for link in sorted({end.link for end in plain_ends if not end.mesh}):
        remedy = "remove this link, and link both bridges to an encrypted overlay"
        yield Issue(("links", link), f"this link is an unencrypted tunnel, {risk}", remedy)


def check_tunnel_endpoints(subject: Subject) -> Iterator[Issue]:
    """Check that each encrypted tunnel ends on a host with a daemon and with its own inner address."""
    overlays = encrypted_overlays(subject.topology)
    if not overlays:
        return
    places = placement(subject.topology)
    ends = [end for end in tunnel_ends(subject.topology) if end.mesh in overlays and end.bridge in places]
    for name in sorted({end.mesh for end in ends if end.port == WIREGUARD_PORT}):
        message = f"UDP port {WIREGUARD_PORT} is reserved for WireGuard"
        yield Issue(("nodes", name, "port"), message, "choose another port, or remove 'port'")
    hosts_by_address: dict[str, str] = {}
    for end in ends:
        host = places[end.bridge]
        if is_switch(host):
            yield Issue(
                ("links", end.link),
                f"bridge '{end.bridge}' is on a remote switch, where vswitchctl cannot configure WireGuard",
                f"connect the remote switch through a VLAN instead of overlay '{end.mesh}'",
            )
            continue
        other = hosts_by_address.setdefault(inner_address(host), host)
        if other != host:
            yield Issue(
                ("hosts", host),
                f"the host names '{other}' and '{host}' result in the same address inside WireGuard",
                "rename one of the two hosts",
            )


HOOKS = CheckHooks(layout=(check_all_tunnels_are_encrypted, check_tunnel_endpoints))
