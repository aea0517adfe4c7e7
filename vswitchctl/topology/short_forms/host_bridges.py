"""Expand the shorthand `hosts: [hv1, hv2]` on a LAN or overlay node.

The node is linked to one bridge on each listed host. Missing bridges are added.
"""

import hashlib
from collections import defaultdict
from collections.abc import Mapping
from typing import Final, NamedTuple

from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.model.document.placement import HOME
from vswitchctl.runtime.differences import only_keys
from vswitchctl.topology.loading.error_messages import kind_of
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, mark, shown
from vswitchctl.topology.short_forms.bridge_keys import BRIDGE_KINDS, BridgeKey, NodeKeys
from vswitchctl.topology.short_forms.expansion import Expansion, Origin, is_name
from vswitchctl.topology.short_forms.name_lists import ALL, read_names
from vswitchctl.topology.similar_names import list_some

SPANNING_KINDS: Final = ("lan", "overlay")
DEFAULT_PREFIX: Final = "br-"
MAX_PREFIX_LENGTH: Final = 8
MAX_HOST_LINKS: Final = 10_000
"""The maximum number of links that the `hosts` shorthand may generate in one topology."""
MAX_UPLINK_VLANS: Final = 250_000
"""The limit on the total number of VLANs on all uplinks that are generated from `hosts` lists."""

_HASH_LENGTH: Final = 6


class _PlannedLink(NamedTuple):
    """A link that a LAN or overlay `node` needs to one of the `candidates` among the bridges of a host."""

    node: str
    host: str
    candidates: list[str]
    origin: Origin


def bridge_name(host: str, prefix: str = DEFAULT_PREFIX) -> str:
    """Return the name of the bridge that is generated for a host, such as 'br-hv1'.

    A name that is too long for Linux is truncated and gets a hash suffix. Never change this algorithm,
    because existing deployments depend on the names.
    """
    name = prefix + host
    if len(name) <= IFNAME_MAX:
        return name
    digest = hashlib.blake2b(host.encode(), digest_size=_HASH_LENGTH // 2).hexdigest()
    start = (prefix + host.partition(".")[0])[: IFNAME_MAX - _HASH_LENGTH - 1]
    return f"{start.rstrip('-_.')}-{digest}"


class HostBridges:
    """Tracks the bridges of each host, both declared in the file and generated from `hosts` keys."""

    def __init__(self, expansion: Expansion) -> None:
        self._expansion = expansion
        hosts = expansion.data.get("hosts")
        self.hosts: Mapping[str, object] = hosts if isinstance(hosts, MarkedDict) else {}
        self.incomplete = "hosts/*" in expansion.broken or not isinstance(hosts, MarkedDict | None)
        """True if an error in the topology file may have prevented some bridges from being generated."""
        self.added = defaultdict[str, dict[str, MarkedDict]](dict)
        """Maps each LAN or overlay to the bridges that were generated from its `hosts` list."""
        self._nodes = dict(expansion.entries("nodes"))
        self._bridge_names = {
            name: None for name, node in self._nodes.items() if node.get("kind") in BRIDGE_KINDS
        }
        # Maps the unshortened name of each host's bridge to its real name.
        self._full_names: dict[str, str] = {}
        self._host_of: dict[str, str] = {}
        self._declared_by_host = defaultdict[str, list[str]](list)
        for name, node in self._nodes.items():
            is_remote = node.get("ovsdb") or node.get("openflow")
            if node.get("kind") == "bridge" and not is_remote:
                host = node.get("host") or self._default_host()
                self._host_of[name] = str(host)
                self._declared_by_host[str(host)].append(name)

    def _default_host(self) -> str:
        """Return the host of a bridge without a `host` key: the only declared host, or else HOME."""
        return next(iter(self.hosts)) if len(self.hosts) == 1 else HOME

    def host_of(self, bridge: str) -> str | None:
        """Return the host of an Open vSwitch bridge, or None if the bridge is unknown or a remote switch."""
        return self._host_of.get(self._full_names.get(bridge, bridge))

    def bridges_of(self, host: str) -> list[str]:
        """Return the declared and the generated Open vSwitch bridges of a host."""
        default_host = self._default_host()
        return [name for name, bridge_host in self._host_of.items() if (bridge_host or default_host) == host]

    def bridges_for(self, node: str, host: str, prefix: str | None, origin: Origin) -> list[str]:
        """Return the host's candidate bridges for a link to a LAN or overlay. Create a bridge if needed."""
        # The host HOME has an empty name, so its bridge is named after the topology.
        label = host or self._expansion.data.get("name")
        if not is_name(label):
            self.incomplete = True  # Validation reports the invalid name later.
            return []
        name = bridge_name(label, prefix or DEFAULT_PREFIX)
        if self._host_of.get(name) != host:
            if prefix is None and self._declared_by_host[host]:
                return self._declared_by_host[host]
            if name in self._host_of or name in self._expansion.data["nodes"]:
                self._report_name_conflict(name, host, origin)
                return []
            keys = {"kind": "bridge", "host": host} if host else {"kind": "bridge"}
            self.added[node][name] = mark(keys, origin.place)
            self._expansion.origins["nodes", name] = origin.path
            self._host_of[name] = host
            self._bridge_names[name] = None
        self._full_names[(prefix or DEFAULT_PREFIX) + label] = name
        return [name]

    def _report_name_conflict(self, name: str, host: str, origin: Origin) -> None:
        self.incomplete = True
        other_host = self._host_of.get(name)
        if other_host == HOME:
            return  # Validation will report that the other bridge has no `host` key.
        owner = f"a bridge of host {shown(other_host)}" if other_host else "another node"
        message = (
            f"cannot add the bridge '{name}' for {_describe_host(host)}, because the name is already used by "
            f"{owner}"
        )
        keys = f"kind: bridge, host: {host}" if host else "kind: bridge"
        self._expansion.report(
            origin, message, f"declare a bridge with another name, as in 'NAME: {{{keys}}}'"
        )

    def resolve(self, key: BridgeKey) -> str | None:
        """Return the bridge that `bridge: NAME` refers to, or report an error and return None.

        If a generated bridge name was shortened to fit the Linux limit, the unshortened name is accepted too.
        """
        name = key.bridge or ""
        expansion = self._expansion
        if name in self._bridge_names:
            return name if is_name(name) else None
        if name in self._full_names:
            return self._full_names[name]
        if name in expansion.data["nodes"]:
            kind = self._nodes[name].get("kind") if name in self._nodes else None
            if kind in tuple(NODE_KINDS):
                remedy = self._suggest("") or "use the name of a node that has 'kind: bridge'"
                expansion.report(
                    key.origin, f"{shown(name)} is a node of kind '{kind}', not a bridge", remedy
                )
        elif not self.incomplete:
            remedy = self._suggest(name) or "declare the bridge under 'nodes', with 'kind: bridge'"
            expansion.report(key.origin, f"unknown bridge {shown(name)}", remedy)
        return None

    def resolve_in_part(self, key: BridgeKey) -> str | None:
        """Return the bridge that a `bridge` key names. The caller must check that the bridge exists."""
        name = key.bridge or ""
        if name in self._full_names:
            return self._full_names[name]
        if name.startswith(DEFAULT_PREFIX):
            return bridge_name(name.removeprefix(DEFAULT_PREFIX))
        return name if is_name(name) else self.resolve(key)

    def _suggest(self, name: str) -> str:
        host = name.removeprefix(DEFAULT_PREFIX)
        host_bridges = self._declared_by_host.get(host, [])
        if not host_bridges and DEFAULT_PREFIX + host in self._full_names:
            host_bridges = [self._full_names[DEFAULT_PREFIX + host]]
        if host in self.hosts and len(host_bridges) == 1 and host_bridges[0]:
            return f"the bridge of host {shown(host)} is named {shown(host_bridges[0])}"
        return self._expansion.suggest(name, self._bridge_names, "the bridges are")


def expand_host_bridges(expansion: Expansion, keys_by_node: Mapping[str, NodeKeys]) -> HostBridges:
    """Link each LAN and overlay to a bridge on every host in its `hosts` list. Add missing bridges."""
    bridges = HostBridges(expansion)
    planned_links: list[_PlannedLink] = []
    vlans = 0
    for name, node in expansion.entries("nodes"):
        if node.get("kind") not in SPANNING_KINDS:
            # Only LANs and overlays may have a `hosts` key. Validation reports any other use later.
            bridges.incomplete |= "hosts" in node
            continue
        if "hosts" not in node and "bridge_prefix" not in node:
            continue
        expansion.replace("nodes", name, node.without("hosts").without("bridge_prefix"))
        prefix = _read_prefix(expansion, name, node, bridges)
        if expansion.too_large:
            continue
        hosts = _read_hosts(expansion, name, node, bridges)
        vlans += len(hosts) * _count_vlans(node)
        if len(planned_links) + len(hosts) > MAX_HOST_LINKS or vlans > MAX_UPLINK_VLANS:
            _report_too_many(expansion, Origin(("nodes", name, "hosts"), node.places["hosts"]), vlans)
            bridges.incomplete = True
            continue
        for host, origin in hosts.items():
            candidates = bridges.bridges_for(name, host, prefix, origin)
            planned_links.append(_PlannedLink(name, host, candidates, origin))
    if planned_links:
        _link_bridges(expansion, planned_links, _connected_hosts(expansion, keys_by_node, bridges))
        _insert_bridges(expansion, bridges.added)
    if bridges.incomplete:
        expansion.omit_link()
    return bridges


def _describe_host(host: str) -> str:
    return f"host '{host}'" if host else "the host"


def _count_vlans(node: MarkedDict) -> int:
    """Return the number of VLANs on a LAN's uplink, to enforce the limit MAX_UPLINK_VLANS.

    In a bond, each interface after the first counts as one extra VLAN.
    """
    trunk = node.get("trunk")
    interface = node.get("interface")
    bonded = len(interface) - 1 if isinstance(interface, list) and interface else 0
    return bonded + (len(trunk) if isinstance(trunk, dict) else 0)


def _report_too_many(expansion: Expansion, origin: Origin, vlans: int) -> None:
    if vlans > MAX_UPLINK_VLANS:
        message = (
            "the 'hosts' lists would generate uplinks with too many VLANs. The limit is "
            f"{MAX_UPLINK_VLANS:,} VLANs for all generated uplinks together"
        )
    else:
        message = (
            "the topology would have too many links, because a link is generated for each host in a node's "
            f"'hosts' list. The limit is {MAX_HOST_LINKS:,} generated links"
        )
    expansion.report(
        origin, message, "remove unnecessary hosts from the 'hosts' list of each node, or split the topology"
    )
    expansion.too_large = True


def _read_prefix(expansion: Expansion, name: str, node: MarkedDict, bridges: HostBridges) -> str | None:
    prefix = node.get("bridge_prefix")
    if prefix is None:
        return None
    origin = Origin(("nodes", name, "bridge_prefix"), node.places["bridge_prefix"])
    if node.get("hosts") is None:
        message = (
            "the key 'bridge_prefix' requires a 'hosts' list, but this node has none. The prefix is used "
            "to name the bridges that vswitchctl adds for the listed hosts"
        )
        expansion.report(origin, message, "add 'hosts: all', or remove this key")
    elif is_name(prefix) and len(prefix) <= MAX_PREFIX_LENGTH:
        return prefix
    else:
        message = f"the value {shown(prefix)} is not a valid prefix for a bridge name"
        remedy = f"write a prefix of at most {MAX_PREFIX_LENGTH} characters, as in 'bridge_prefix: shop-'"
        expansion.report(origin, message, remedy)
    bridges.incomplete = True
    return None


def _read_hosts(expansion: Expansion, name: str, node: MarkedDict, bridges: HostBridges) -> dict[str, Origin]:
    """Return the hosts that a LAN or overlay lists under its `hosts` key.

    If the file declares no hosts, `hosts: all` means the single host that runs the topology.
    """
    value = node.get("hosts")
    if value is None:
        return {}
    origin = Origin(("nodes", name, "hosts"), node.places["hosts"])
    if not is_name(name) or (bridges.incomplete and not bridges.hosts):
        bridges.incomplete = True  # Other checks report an invalid node name or an invalid `hosts` section.
        return {}
    if value == ALL:
        return dict.fromkeys(bridges.hosts or (HOME,), origin)
    if not isinstance(value, MarkedList | str):
        message = f"expected 'all' or a list of hosts, but found {kind_of(value)}"
        expansion.report(origin, message, "write 'hosts: all', or a list such as 'hosts: [hv1, hv2]'")
        bridges.incomplete = True
        return {}
    listed = read_names(expansion, value, origin)
    if listed is None:
        bridges.incomplete = True
        return {}
    for host, host_origin in listed.items():
        if host not in bridges.hosts:
            hint = expansion.suggest(host, (ALL,) if host.lower() == ALL else bridges.hosts, "the hosts are")
            remedy = hint or "write 'hosts: all', or add the host to 'hosts' at the top of the file"
            expansion.report(host_origin, f"unknown host {shown(host)}", remedy)
            bridges.incomplete = True
    return only_keys(listed, bridges.hosts)


def _connected_hosts(
    expansion: Expansion, keys_by_node: Mapping[str, NodeKeys], bridges: HostBridges
) -> set[tuple[str, str | None]]:
    """Return a pair (LAN or overlay, host) for each connection that the file declares explicitly."""
    lan_of = {
        name: node["lan"]
        for name, node in expansion.entries("nodes")
        if node.get("kind") == "uplink" and isinstance(node.get("lan"), str)
    }
    # A connection is an entry under `links` or a node's `bridge` key. An uplink stands for its LAN.
    pairs = list(expansion.linked_ends())
    pairs += [(name, keys.of_node.bridge or "") for name, keys in keys_by_node.items() if keys.of_node]
    return {(lan_of.get(end, end), bridges.host_of(peer)) for end, peer in pairs}


def _link_bridges(
    expansion: Expansion,
    planned_links: list[_PlannedLink],
    connected: set[tuple[str, str | None]],
) -> None:
    for node, host, candidates, origin in planned_links:
        if (node, host) in connected or not candidates:
            continue
        if len(candidates) == 1:
            expansion.add_link(candidates[0], node, origin)
            continue
        message = (
            f"{_describe_host(host)} has several bridges that node '{node}' could be linked to: "
            f"{list_some(candidates)}"
        )
        remedy = f"choose a bridge by adding a link under 'links', as in {{ends: [{candidates[0]}, {node}]}}"
        expansion.report(origin, message, remedy)
        expansion.omit_link()


def _insert_bridges(expansion: Expansion, added: Mapping[str, Mapping[str, MarkedDict]]) -> None:
    """Add the generated bridges to the `nodes` section, each just before its LAN or overlay."""
    declared: MarkedDict = expansion.data["nodes"]
    nodes = MarkedDict(declared.place)
    for name, node in declared.items():
        for added_name, bridge in added.get(name, {}).items():
            nodes.put(added_name, bridge, bridge.place)
        nodes.put(name, node, declared.places[name])
    expansion.data["nodes"] = nodes
