"""Tell the libvirt hook which adopted NICs have rules, so that they wait for the daemon without a network."""

from collections.abc import Iterator, Mapping
from xml.sax.saxutils import escape

from vswitchctl.drivers.libvirt.hooks import read_held_nics, write_held_nics
from vswitchctl.model.derived import derived
from vswitchctl.model.document.interfaces import JoinedInterface
from vswitchctl.model.document.nodes import Vm
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.joined_nics import libvirt_name
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.topology.joined_nics import find_port_group
from vswitchctl.topology.queries.adopted import adopted_networks, has_rules, list_external_bridges


class HeldNics(HostSetting[str, str]):
    """Writes a file for each topology, whose lines have the form that `etc/libvirt-hook` describes."""

    name = "the list of the NICs that wait for their rules"
    awaits_removal = True

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[str]]:
        wanted = {}
        for name, stored in inputs.intent.items():
            networks = adopted_networks(stored.topology)
            if networks and (text := _describe_held_nics(stored.topology)):
                wanted[name] = Wanted(text, Owner(name, Section.NETWORKS.id(networks[0])))
        return wanted

    def read(self, wanted: Mapping[str, str], inputs: SettingInputs) -> Mapping[str, str]:
        return read_held_nics()

    def apply(self, difference: Mapping[str, str | None], inputs: SettingInputs) -> dict[str, Problem]:
        for topology, text in difference.items():
            write_held_nics(topology, text)
        return {}


@derived("networks", "nodes", "acls", versions=1)
def _describe_held_nics(topology: Topology) -> str:
    """Return the file's text, or '' if no NIC has rules."""
    entries = [entry for name in adopted_networks(topology) for entry in _list_entries(topology, name)]
    lines = [f"{'hold' if is_held else 'pass'}\t{source}\t{nic}\n" for is_held, source, nic in entries]
    return "".join(lines) if any(is_held for is_held, _, _ in entries) else ""


def _list_entries(topology: Topology, name: str) -> Iterator[tuple[bool, str, str]]:
    """Yield whether a NIC is held, with two texts from its XML. The first entry that fits a NIC counts."""
    network = topology.networks[name]
    sources = [_attribute("bridge", bridge) for bridge in list_external_bridges(topology, name)]
    if network.libvirt:  # The NIC of a network is recognised by its name, which outlasts the bridge's.
        sources = [f"<source {source}" for source in sources]
        sources.append(_attribute("network", libvirt_name(name, network)))
    for node in topology.nodes.values():
        interfaces = node.interfaces if type(node) is Vm else {}
        for mac, nic in interfaces.items():
            if nic.network == name and not isinstance(nic, JoinedInterface):
                yield from (
                    (has_rules(topology, nic), source, _attribute("address", mac)) for source in sources
                )
    for group in (*network.portgroups, "") if network.libvirt else ():
        _, settings = find_port_group(network, group)
        is_held = settings is not None and has_rules(topology, settings)
        yield from ((is_held, source, group and _attribute("portgroup", group)) for source in sources)


def _attribute(name: str, value: str) -> str:
    """Return an attribute as libvirt formats it (virBufferEscapeString in src/util/virbuffer.c)."""
    escaped = escape(value, {"'": "&apos;", '"': "&quot;"})
    return f"{name}='{escaped}'"
