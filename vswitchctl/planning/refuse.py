"""Conflicts that refuse an apply before anything is touched, and warnings. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from vswitchctl.compiler.checksum_detour import needs_detour
from vswitchctl.compiler.vm_nic_facts import ENFORCEABLE, unenforced
from vswitchctl.compiler.wiring_builder import datapath_type
from vswitchctl.errors import Conflict, InvalidTopology
from vswitchctl.feature import load_hooks
from vswitchctl.intent.allocation import claims, underlays
from vswitchctl.model.document.placement import is_here
from vswitchctl.model.state.domains import VifKey, VmFacts
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import Facts, ObservedNetlink, ObservedOvs, Owner
from vswitchctl.model.topology import Bridge, LinuxBridge, Topology, Uplink, Vm, split_end
from vswitchctl.planning.feature_hooks import PlanHooks, ReadHosts
from vswitchctl.topology.graph.mtu import long_packets
from vswitchctl.topology.object_reuse import shares_layout
from vswitchctl.topology.short_forms.host_bridges import DEFAULT_PREFIX
from vswitchctl.topology.validate import validate_edit, validate_submitted

MAX_LISTED = 4


def refuse_invalid(topology: Topology, known: Stored | None) -> None:
    """Raise InvalidTopology. known: what is stored of it, which is valid."""
    errors = validate_edit(topology, None if known is None else known.declared)
    if errors:
        raise InvalidTopology(errors)


def refuse_in_cluster(topology: Topology, stored: Stored | None, read_hosts: ReadHosts) -> None:
    """Raise Conflict if a feature finds that the hosts cannot change to the new layout."""
    if stored is None or not shares_layout(topology, stored.topology):
        for hooks in load_hooks(PlanHooks).values():
            hooks.refuse_in_cluster(topology, stored, read_hosts)


def refuse_conflicts(
    candidate: Stored, intent: Intent, netlink: ObservedNetlink, ovs: ObservedOvs, host: str
) -> None:
    """Raise Conflict where a device is another topology's or foreign; nothing was touched.

    Of other hosts only what topologies say is known here: their devices are looked at there.
    """
    topology = candidate.declared
    others = {name: stored for name, stored in intent.items() if name != topology.name}
    taken = {
        (place or stored.home, what): name
        for name, stored in others.items()
        for place, what, _ in claims(stored.declared)
    }
    # Tunnels share a device with each other, and with nothing else.
    carrying = {
        (one.host, one.what): stored.topology.name
        for stored in (*others.values(), candidate)
        for one in underlays(stored.topology)
    }
    problems, theirs = list[str](), defaultdict[str, list[str]](list)
    any_use = taken | carrying
    wanted = [*((one, any_use) for one in claims(topology)), *((one, taken) for one in underlays(topology))]
    for (place, claim, entity), had in wanted:
        kind, _, name = claim.partition(":")
        if (place or candidate.home, claim) in had:
            user = had[place or candidate.home, claim]
            if kind == "libvirt":
                problems.append(
                    f"topology '{user}' already uses the libvirt network '{name}'. To choose another "
                    f"name, set 'libvirt: NAME' on {entity}"
                )
            else:
                theirs[user].append(name)
        elif kind in ("dev", "netns") and is_here(place, host, candidate.home):
            node = topology.nodes.get(entity.removeprefix("nodes/"))
            if not isinstance(node, Bridge) or node.switch in (None, place):  # else it is a device elsewhere
                problems += _not_ours(topology, kind, name, entity, netlink, ovs)
    problems += [f"topology '{other}' already uses {join_first(names)}" for other, names in theirs.items()]
    if problems:
        remedy = "rename the nodes, or remove the devices or topologies that use the same names"
        if any(name.startswith(DEFAULT_PREFIX) for names in theirs.values() for name in names):
            remedy += (
                ". A node with 'hosts: all' generates its bridge names from a prefix. To change those "
                "names, set 'bridge_prefix' on that node, for example 'bridge_prefix: lab-'"
            )
        raise Conflict(join_first(problems, "; "), remedy)


def _not_ours(
    topology: Topology, kind: str, name: str, entity: str, netlink: ObservedNetlink, ovs: ObservedOvs
) -> Iterator[str]:
    """Why a device or namespace on this host cannot be the entity's."""
    node = topology.nodes.get(entity.removeprefix("nodes/"))
    if isinstance(node, LinuxBridge) and node.external:
        if name in netlink.devices and name not in netlink.foreign_bridges:
            yield (
                f"{entity}: the node is marked as external, but device '{name}' is not a Linux bridge that "
                "other software manages"
            )
    elif node is None or isinstance(node, Uplink):  # a device that is there
        if name in ovs.names and ovs.names[name] is None:
            bridge = ovs.foreign_ports.get(name, "").partition(" ")[0]
            problem = (
                f"{entity}: device '{name}' is already a port of a bridge that vswitchctl does not manage"
            )
            yield (
                f"{problem} (to remove the port, run: ovs-vsctl del-port {bridge} {name})"
                if bridge
                else problem
            )
    elif _is_foreign(name, netlink.namespaces if kind == "netns" else {**netlink.devices, **ovs.names}, ovs):
        if kind == "netns":
            yield f"{entity}: a namespace named '{name}' already exists, and vswitchctl did not create it"
        else:
            yield f"{entity}: a device named '{name}' already exists, and vswitchctl did not create it"


def refuse_loss_of_tc(
    topology: Topology,
    ovs: ObservedOvs,
    filtered: Callable[[], Collection[str]],
    underlay: tuple[str, str] | None = None,
) -> None:
    """Raise Conflict where Open vSwitch would remove a foreign ingress qdisc from a device.

    It can leave egress qdiscs alone (`KEEP_TC` in drivers/ovsdb/port_qos.py), but not those for ingress:
    https://github.com/openvswitch/ovs-issues/issues/210. filtered: devices with an ingress qdisc.
    underlay: host and device, where tunnels make that a port, too.
    """
    ports = [
        (f"nodes/{name}", device)
        for name, node in topology.nodes.items()
        if isinstance(node, Uplink)
        for device in node.interfaces
    ]
    if underlay is not None:
        ports.append((f"hosts/{underlay[0]}", underlay[1]))
    coming = [(entity, device) for entity, device in ports if device not in ovs.names]
    lost = filtered() if coming else ()
    for entity, device in coming:
        if device in lost:
            raise Conflict(
                (
                    f"{entity}: device '{device}' has an ingress qdisc, which Open vSwitch would delete "
                    "when it adds the device as a port"
                ),
                f"to delete the qdisc yourself, run: tc qdisc del dev {device} ingress",
            )


def refuse_bypassed(topology: Topology, vms: VmFacts) -> None:
    """Raise Conflict where policy is declared for a NIC that bypasses the switch."""
    problems = []
    for name, node in topology.nodes.items():
        if not isinstance(node, Vm):
            continue
        for mac in node.interfaces:
            why = unenforced(topology, f"{name}:{mac}", vms.vif(VifKey(node.domain, mac)))
            if why:
                problems.append(f"interfaces/{name}:{mac}: {why}")
    if problems:
        raise Conflict(join_first(problems, "; "), ENFORCEABLE)


def refuse_taken_nics(topology: Topology, intent: Intent, vms: VmFacts) -> None:
    """Raise Conflict where one NIC is declared twice, by its domain's name and by its UUID."""
    seen: dict[tuple[str, str], str] = {}
    others = [stored.declared for name, stored in sorted(intent.items()) if name != topology.name]
    for one in (*others, topology):
        nodes = [(name, node) for name, node in one.nodes.items() if isinstance(node, Vm)]
        for name, node in nodes:
            for mac in node.nics:
                vm = vms.vif(VifKey(node.domain, mac)).vm
                where = f"{one.name}/interfaces/{name}:{mac}"
                if vm and seen.setdefault((vm, mac), where) != where:
                    raise Conflict(
                        f"interface {where} is the same NIC as interface {seen[vm, mac]}",
                        "declare each NIC of a VM only once",
                    )


def join_first(texts: Sequence[str], separator: str = ", ") -> str:
    """Join the first few texts and count the remaining texts, so that an error fits on one line."""
    more = f"{separator}and {len(texts) - MAX_LISTED} more" if len(texts) > MAX_LISTED else ""
    return separator.join(texts[:MAX_LISTED]) + more


def _is_foreign(name: str, names: Mapping[str, Owner | None], ovs: ObservedOvs) -> bool:
    # The local port of an Open vSwitch bridge of ours is a device without our alias.
    return name in names and names[name] is None and name not in ovs.owned.bridges


def warnings_of(
    topology: Topology, here: Topology, netlink: ObservedNetlink, facts: Facts
) -> tuple[str, ...]:
    """here: the part of the topology that is on this host."""
    found = [str(finding) for finding in validate_submitted(topology) if finding.severity == "warning"]
    for name, node in here.nodes.items():
        missing = set(node.interfaces) - netlink.devices.keys() if type(node) is Uplink else ()
        for device in sorted(missing):
            found.append(
                f"nodes/{name}: device '{device}' does not exist yet, so the uplink's port stays "
                "pending until the device appears"
            )
    long = long_packets(topology, lambda key: facts.vms.vif(key).mtu)
    found += [f"{entity}: {lost}; {remedy}" for entity, lost, remedy in long]
    return (*found, *_checksums(here, facts))


def _checksums(topology: Topology, facts: Facts) -> Iterator[str]:
    """Checksum offload: the userspace datapath forwards partial checksums; only the guest can turn it off."""
    unfinished = any(vif.host_checksum for vif in facts.vms.vifs.values())
    for link in topology.links if unfinished else ():
        for end, other in link.ways:
            name, mac = split_end(end)
            vm, bridge = topology.nodes[name], topology.nodes.get(other)
            if not isinstance(vm, Vm) or not isinstance(bridge, Bridge):
                continue
            vif = facts.vms.vif(VifKey(vm.domain, mac))
            if vif.host_checksum and not needs_detour(vif) and datapath_type(bridge, facts) == "netdev":
                yield (
                    f"interfaces/{end}: the VM may offload TCP and UDP checksums to the host, but "
                    f"bridge '{other}' uses the userspace datapath, which sends such packets with wrong "
                    "checksums; add <driver><host csum='off' gso='off' tso4='off' tso6='off' ecn='off' "
                    "ufo='off'/></driver> to the interface in the VM's XML"
                )
