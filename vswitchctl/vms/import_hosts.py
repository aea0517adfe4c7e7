"""Join what was imported on several hosts into one topology. Pure.

Uplinks of several hosts that have a VLAN in common lead to one physical LAN, and a VLAN of it is one network.
All other networks stay on their host.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from vswitchctl.model.document.device_names import IFNAME_MAX
from vswitchctl.model.topology import Lan, Topology, Vm, device_name
from vswitchctl.vms.import_lans import unused


class Joined(NamedTuple):
    """notes: what was assumed or left out."""

    topology: Topology
    notes: tuple[str, ...]


def join_hosts(parts: Mapping[str, Topology], name: str, *, plug: bool = False) -> Joined:
    """One topology of several. parts: host -> what was imported there.

    plug: the file has a bridge on each host, linked to the LAN, and the NICs that are on it now. Without, it
    changes nothing.
    """
    site = _Site(plug)
    for host, part in parts.items():
        site.lans_of(host, part)
    for host, part in parts.items():
        site.host(host, part)
    tenants: dict[str, Any] = {tenant: {} for part in parts.values() for tenant in part.tenants}
    topology = Topology.model_validate(
        {
            "name": name,
            "hosts": {host: {} for host in parts},
            "tenants": tenants,
            "networks": site.networks,
            "nodes": {**site.lan_nodes(), **site.nodes},
            "links": site.links,
        }
    )
    return Joined(topology, tuple(site.notes))


@dataclass
class _PhysicalLan:
    """interfaces: host -> its device. networks: VLAN tag -> network."""

    name: str
    interfaces: dict[str, str] = field(default_factory=dict)
    networks: dict[int, str] = field(default_factory=dict)


@dataclass
class _Site:
    """Builder of the topology. on_lan: (host, its network) -> the network of the site."""

    plug: bool
    networks: dict[str, Any] = field(default_factory=dict)
    nodes: dict[str, Any] = field(default_factory=dict)
    links: list[Any] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    lans: list[_PhysicalLan] = field(default_factory=list)
    on_lan: dict[tuple[str, str], str] = field(default_factory=dict)
    nics: dict[str, str] = field(default_factory=dict)

    def lans_of(self, host: str, part: Topology) -> None:
        """Find the LAN of each uplink of a host, and the network of each VLAN there."""
        for name, node in part.nodes.items():
            if not isinstance(node, Lan) or not isinstance(node.interface, str):
                continue
            lan = self._lan(host, node.interface, node.trunk.values())
            if lan is None:
                lan = _PhysicalLan(unused(name, [one.name for one in self.lans]))
                self.lans.append(lan)
            lan.interfaces[host] = node.interface
            for network, tag in node.trunk.items():
                if tag not in lan.networks:
                    lan.networks[tag] = self._network(network, part.networks[network].tenant, host)
                self.on_lan[host, network] = lan.networks[tag]

    def _lan(self, host: str, interface: str, tags: Collection[int]) -> _PhysicalLan | None:
        """The LAN of other hosts with one of these VLANs; of several one by a device of the same name."""
        found = [
            lan
            for lan in self.lans
            if host not in lan.interfaces and not lan.networks.keys().isdisjoint(tags)
        ]
        return min(found, key=lambda lan: interface not in lan.interfaces.values(), default=None)

    def _network(self, wanted: str, tenant: str, host: str) -> str:
        name = (
            unused(wanted, ()) if wanted not in self.networks else unused(f"{wanted}-{host}", self.networks)
        )
        self.networks[name] = {"tenant": tenant}
        return name

    def lan_nodes(self) -> dict[str, Any]:
        """The LANs, and an uplink for each host where the device has another name."""
        found: dict[str, Any] = {}
        for lan in self.lans:
            devices = list(lan.interfaces.values())
            usual = max(dict.fromkeys(devices), key=devices.count)
            found[lan.name] = {
                "kind": "lan",
                "interface": usual,
                "trunk": {network: tag for tag, network in sorted(lan.networks.items())},
            }
            if len(lan.interfaces) > 1:
                where = ", ".join(f"{device} on {host}" for host, device in lan.interfaces.items())
                self.notes.append(
                    "these devices carry some of the same VLANs, so they are imported as one LAN named "
                    f"'{lan.name}': {where}"
                )
            for host, device in lan.interfaces.items() if self.plug else ():
                end = lan.name
                if device != usual:
                    end = unused(f"{lan.name}-{host}", {*found, *self.nodes})
                    found[end] = {"kind": "uplink", "interface": device, "lan": lan.name}
                self.links.append({"ends": [_bridge(host), end]})
        return found

    def host(self, host: str, part: Topology) -> None:
        """Add the virtual machines of a host."""
        if self.plug and any(host in lan.interfaces for lan in self.lans):
            self.nodes[_bridge(host)] = {"kind": "bridge", "host": host}
        bridges = {end: other for link in part.links for end, other in link.ways}
        local: dict[str, str] = {}
        for name, node in part.nodes.items():
            if isinstance(node, Vm):
                self._vm(host, name, node, part, bridges, local)

    def _vm(
        self,
        host: str,
        name: str,
        node: Vm,
        part: Topology,
        bridges: Mapping[str, str],
        local: dict[str, str],
    ) -> None:
        known = next((self.nics[mac] for mac in node.interfaces if mac in self.nics), None)
        if known is not None:
            self.notes.append(
                f"VM '{node.domain}' on host {host} was not imported, because VM '{known}' has the same "
                "MAC address"
            )
            return
        key = name if name not in self.nodes else unused(f"{name}-{host}", self.nodes)
        interfaces: dict[str, Any] = {}
        for mac, interface in node.interfaces.items():
            self.nics[mac] = key
            network, said = self.on_lan.get((host, interface.network)), interface.description
            bridge = bridges.get(f"{name}:{mac}", "")
            if network is None:
                tenant = part.networks[interface.network].tenant
                if interface.network not in local:
                    local[interface.network] = self._network(f"{interface.network}-{host}", tenant, host)
                network = local[interface.network]
            elif self.plug:
                self.links.append({"ends": [f"{key}:{mac}", _bridge(host)]})
                bridge = said = ""
            said = f"this NIC is attached to bridge '{bridge}' on host {host}" if bridge else said
            interfaces[mac] = {
                **interface.model_dump(mode="json", exclude_defaults=True),
                "network": network,
                "description": said,
            }
        self.nodes[key] = {
            **node.model_dump(mode="json", exclude_defaults=True),
            "kind": "vm",
            "host": host,
            "interfaces": interfaces,
        }


def _bridge(host: str) -> str:
    """The bridge of a host: a device's name."""
    name = f"br-{host}"
    return name if len(name) <= IFNAME_MAX else device_name("", host, "bridge")
