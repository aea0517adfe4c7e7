"""Tell the libvirt hook which NICs have rules, so that they wait for the daemon without a network."""

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple
from xml.sax.saxutils import escape

from vswitchctl.compiler.vm_nics import vm_nics
from vswitchctl.drivers.libvirt.hooks import has_qemu_driver, read_held_nics, write_held_nics
from vswitchctl.model.derived import Appended, derived, derived_index
from vswitchctl.model.document.interfaces import Interface
from vswitchctl.model.document.networks import Network
from vswitchctl.model.document.node_index import index_nodes, nodes_of_type
from vswitchctl.model.document.nodes import Bridge, Vm
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.document.vlan_interfaces import nic_of
from vswitchctl.model.entity_id import EntityId, Section, interface_id
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import libvirt_name
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.topology.joined_nics import find_port_group
from vswitchctl.topology.queries.adopted import (
    adopted_networks,
    has_rules_beyond,
    list_external_bridges,
    open_acls,
)

_ANY_SOURCE: Final = "<interface "

_OTHER_VM: Final = "pass\t<uuid>"
"""This begins a line that depends on libvirt's list of VMs, and not only on the topology."""


class HeldNics(HostSetting[str, str]):
    """Writes a file for each topology, whose lines have the form that `etc/libvirt-hook` describes."""

    name = "the list of the NICs that wait for their rules"
    awaits_removal = True
    check_interval = 60.0

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[str]]:
        wanted = {}
        domains = inputs.domains
        for name, stored in inputs.intent.items():
            if owner := find_owner(stored):
                open_names = open_acls(stored.declared)
                others = "" if domains.silent else _describe_other_vms(stored, domains, open_names)
                wanted[name] = Wanted(others + _describe_held_nics(stored, open_names), owner)
        return wanted

    def read(self, wanted: Mapping[str, str], inputs: SettingInputs) -> Mapping[str, str]:
        if not has_qemu_driver():
            return wanted
        texts = read_held_nics()
        if inputs.domains.silent:  # libvirt starts VMs before it replies, so these lines must stay.
            return {name: _without_other_vms(text) for name, text in texts.items()}
        return texts

    def apply(self, difference: Mapping[str, str | None], inputs: SettingInputs) -> dict[str, Problem]:
        for topology, text in difference.items():
            write_held_nics(topology, text)
        return {}


def find_owner(stored: Stored) -> Owner | None:
    """Return the first object of a topology that makes a VM wait, if there is one."""
    entity = next(iter(list_held(stored.declared)), None)
    return None if entity is None else Owner(stored.declared.name, entity)


def list_held(declared: Topology) -> Mapping[EntityId, tuple[str, str]]:
    """Return the adopted networks whose port groups have rules, and the declared NICs that have some.

    The values are the node and the MAC address of a NIC, and are empty for a network.
    """
    return _list_held(declared, open_acls(declared))


@derived("networks", "nodes", "links")
def _list_held(declared: Topology, open_names: frozenset[str]) -> Mapping[EntityId, tuple[str, str]]:
    held = {}
    for name in adopted_networks(declared):
        if any(is_held for is_held, _ in _list_groups(declared.networks[name], open_names)):
            held[Section.NETWORKS.id(name)] = "", ""
    nics = _list_declared_nics(declared)
    other_ends = _find_other_ends(declared) if nics else {}
    bridges = nodes_of_type(declared, Bridge)
    for end, entity, place, interface in nics:
        # The daemon plugs a NIC only into its own bridges, so nothing would end the wait of another.
        if other_ends.get(end) in bridges and has_rules_beyond(open_names, interface):
            held[entity] = place
    return held


class _DeclaredNic(NamedTuple):
    """An interface of a VM. The other fields describe its NIC, which several VLAN interfaces can share."""

    end: str
    entity: EntityId
    node_and_mac: tuple[str, str]
    interface: Interface


@derived_index("nodes")
def _list_declared_nics(_: Topology, appended: Appended[list[_DeclaredNic]]) -> list[_DeclaredNic]:
    nics = list(appended.earlier or [])
    for name, node in appended.entries:
        for key, interface in node.interfaces.items() if type(node) is Vm else ():
            if not interface.bypass:
                mac = nic_of(key)
                nics.append(_DeclaredNic(f"{name}:{mac}", interface_id(name, mac), (name, mac), interface))
    return nics


@derived_index("links")
def _find_other_ends(_: Topology, appended: Appended[dict[str, str]]) -> dict[str, str]:
    other_ends = dict(appended.earlier or {})
    for link in appended.entries:
        other_ends.update(link.ways)
    return other_ends


def _list_groups(network: Network, open_names: frozenset[str]) -> Iterator[tuple[bool, str]]:
    """Yield whether each port group of an adopted network has rules. The name '' stands for all others."""
    for group in (*network.portgroups, "") if network.libvirt else ():
        _, settings = find_port_group(network, group)
        yield settings is not None and has_rules_beyond(open_names, settings), group


@derived("networks", "nodes", "links", stored=("document",), versions=1)
def _describe_held_nics(stored: Stored, open_names: frozenset[str]) -> str:
    """Name a declared NIC only by its MAC address, so that it also waits after its VM was renamed."""
    held = _list_held(stored.declared, open_names).values()
    lines = [f"hold\t{_ANY_SOURCE}\taddress='{mac}'\n" for _, mac in held if mac]
    for name in adopted_networks(stored.declared):
        for is_held, source, nic in _list_adopted_entries(stored, name, open_names):
            lines.append(f"{'hold' if is_held else 'pass'}\t{source}\t{nic}\n")
    return "".join(lines)


def _list_adopted_entries(
    stored: Stored, name: str, open_names: frozenset[str]
) -> Iterator[tuple[bool, str, str]]:
    """Yield whether a NIC is held, with two texts from its XML. The first entry that fits a NIC counts."""
    declared = stored.declared
    network = declared.networks[name]
    if not network.libvirt:
        return
    # The NIC of a network is recognised by its name, which outlasts the bridge's.
    bridges = list_external_bridges(stored.topology, name)
    sources = [f"<source {_attribute('bridge', bridge)}" for bridge in bridges]
    sources.append(_attribute("network", libvirt_name(name, network)))
    for _, mac, node in index_nodes(declared).members.get(name, ()):
        if type(node) is Vm:  # A declared NIC does not get the rules of a port group.
            yield from ((False, source, _attribute("address", mac)) for source in sources)
    for is_held, group in _list_groups(network, open_names):
        yield from ((is_held, source, group and _attribute("portgroup", group)) for source in sources)


@derived("networks", "nodes", "links", stored=("document",), versions=1, variants=1)
def _describe_other_vms(stored: Stored, domains: ObservedDomains, open_names: frozenset[str]) -> str:
    """Exempt each VM that only shares a MAC address with a declared one, because it is never plugged."""
    if not domains.domains:
        return ""
    macs = {mac for _, mac in _list_held(stored.declared, open_names).values() if mac}
    if not macs:
        return ""
    own_nics = {(vm.domain.uuid, vm.nic.mac) for vm in vm_nics(stored.topology, domains)}
    macs &= {mac for _, mac in own_nics}
    lines = []
    for domain in domains.domains:
        for nic in domain.interfaces:
            if nic.mac in macs and (domain.uuid, nic.mac) not in own_nics:
                lines.append(f"{_OTHER_VM}{domain.uuid}\t{_attribute('address', nic.mac)}\n")
    return "".join(sorted(lines))


def _without_other_vms(text: str) -> str:
    return "".join(line for line in text.splitlines(keepends=True) if not line.startswith(_OTHER_VM))


def _attribute(name: str, value: str) -> str:
    """Return an attribute as libvirt formats it (virBufferEscapeString in src/util/virbuffer.c)."""
    escaped = escape(value, {"'": "&apos;", '"': "&quot;"})
    return f"{name}='{escaped}'"
