"""Validate the encryption of a topology's tunnels."""

from collections.abc import Iterator
from typing import Final

from vswitchctl.model.document.nodes import Overlay
from vswitchctl.model.document.placement import is_switch, links_between_nodes, placement, tunnel_ends
from vswitchctl.topology.checks.feature_hooks import CheckHooks
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.plain_tunnels import direct_tunnels
from vswitchctl.topology.queries.encryption import WIREGUARD_PORT, encrypted_overlays, inner_address

_NO_TUNNEL: Final = ("this key is only for a link between bridges of two hosts", "remove the key")


def check_encryption_is_stated(subject: Subject) -> Iterator[Issue]:
    """Demand a choice, because plain tunnels leak, and encrypted ones need another port and a lower MTU."""
    topology = subject.topology
    for name, node in topology.nodes.items():
        if type(node) is not Overlay or node.encryption is not None:
            continue
        remedy = f"add 'encryption: wireguard' to overlay '{name}'"
        if not encrypted_overlays(topology):
            remedy += (
                ", which needs the kernel datapath. If only trusted systems can reach the network between "
                "the hosts, add 'encryption: none' instead"
            )
        message = f"overlay '{name}' does not say whether its tunnels are encrypted"
        yield Issue(("nodes", name), message, remedy)


def check_links_state_encryption(subject: Subject) -> Iterator[Issue]:
    topology = subject.topology
    for number, link in links_between_nodes(topology).items():
        is_tunnel = number in direct_tunnels(topology)
        # Beside an encrypted overlay, `check_all_tunnels_are_encrypted` refuses the link with either value.
        if is_tunnel and link.encryption is None and not encrypted_overlays(topology):
            first, second = link.ends
            yield Issue(
                ("links", number),
                f"the link between '{first}' and '{second}' is a tunnel, but does not say that it is not "
                "encrypted",
                "link both bridges to an overlay with 'encryption: wireguard' instead. If only trusted "
                "systems can reach the network between the hosts, write the link under 'links' with "
                f"'encryption: none', as in {{ends: [{first}, {second}], encryption: none}}",
            )
        elif link.encryption and not is_tunnel and not subject.broken:
            yield Issue(("links", number, "encryption"), *_NO_TUNNEL)


def check_all_tunnels_are_encrypted(subject: Subject) -> Iterator[Issue]:
    """Refuse unencrypted tunnels beside encrypted tunnels, because a failover may use any tunnel."""
    overlays = encrypted_overlays(subject.topology)
    if not overlays:
        return
    plain_ends = [end for end in tunnel_ends(subject.topology) if end.mesh not in overlays]
    risk = f"so the traffic of the encrypted overlay '{overlays[0]}' could cross the underlay unencrypted"
    for name in sorted({end.mesh for end in plain_ends if end.mesh}):
        overlay = subject.topology.nodes[name]
        if isinstance(overlay, Overlay) and overlay.encryption is None:
            continue  # `check_encryption_is_stated` reports it.
        remedy = f"change the 'encryption' of overlay '{name}' to 'wireguard'"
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


HOOKS = CheckHooks(
    layout=(check_all_tunnels_are_encrypted, check_tunnel_endpoints),
    tightened=(check_encryption_is_stated, check_links_state_encryption),
)
