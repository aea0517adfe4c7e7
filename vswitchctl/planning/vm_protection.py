"""Virtual machines that would lose protection by their libvirt XML, or were renamed. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from vswitchctl.compiler.libvirt_protection import join_sentences, unprotected
from vswitchctl.errors import Conflict
from vswitchctl.model.state.domains import VifKey, VmFacts
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology, Vm


def refuse_lost_protection(here: Topology, known: Topology | None, vms: VmFacts) -> None:
    """Raise Conflict where a NIC would lose its protection, and nothing declared takes its place.

    here: what of the topology is on this host. known: as it is stored. An interface that is linked there
    already has lost it, or came by it later: that is worth a warning, and no reason to refuse other changes.
    """
    found = list(unprotected(here, vms))
    linked = {end for link in known.links for end in link.ends} if found and known is not None else set()
    new = [(end, lost) for end, lost in found if end not in linked]
    if new:
        problems = [f"interfaces/{end}: {lost.what}" for end, lost in new[:4]]
        if len(new) > 4:
            problems.append(f"Number of similar problems that are not listed: {len(new) - 4}")
        raise Conflict(". ".join(problems), join_sentences(lost.remedy for _, lost in new[:4]))


def machine_warnings(here: Topology, vms: VmFacts) -> Iterator[str]:
    """For a plan: interfaces that have lost their protection, and renamed domains."""
    for end, lost in unprotected(here, vms):
        yield f"interfaces/{end}: {lost.what}; {lost.remedy}"
    for name, node in here.nodes.items() if vms.names else ():
        if isinstance(node, Vm) and node.domain not in vms.domains:
            renamed = next((mac for mac in node.nics if vms.names.get(mac)), None)
            if renamed is not None:
                yield f"nodes/{name}: {vms.vif(VifKey(node.domain, renamed)).reason}"


def lost_members(
    stored: Stored | None, after: Topology | None, refused: Mapping[str, str] | None = None
) -> Iterator[str]:
    """Yield a plan's warning for each VM that joined a network by its name and would lose that network.

    `after` is None if the topology is destroyed. `refused` contains the reason for each VM that the new
    topology refuses.
    """
    if stored is None or stored.document is None:  # it has no members
        return
    nodes = () if after is None else after.nodes.values()
    left = {mac for node in nodes if isinstance(node, Vm) for mac in node.nics}
    for name, node in stored.topology.nodes.items():
        if isinstance(node, Vm) and name not in stored.declared.nodes and not left.issuperset(node.nics):
            warning = (
                f"nodes/{name}: {node.description} will be disconnected from a network, although its "
                "libvirt XML still specifies that network"
            )
            reason = (refused or {}).get(f"nodes/{name}")
            yield f"{warning}: {reason}" if reason else warning


def limits_left_off(released: Collection[str], vms: VmFacts) -> Iterator[str]:
    """Guests with a limit of <outbound> that is not restored with their TAP. released: these TAPs.

    libvirt sets it when the guest starts, and Open vSwitch has removed it from the device.
    """
    limited = {vif.device: (key, vif.outbound) for key, vif in vms.vifs.items() if vif.outbound}
    for device in sorted(limited.keys() & set(released)):
        (domain, mac), rate = limited[device]
        command = f"virsh domiftune {domain} {mac} --live --outbound {rate // 8}"
        yield (
            f"after this change, the NIC of VM '{domain}' will have no outbound bandwidth limit. If the "
            "VM's XML also has peak and burst values, give them to virsh as --outbound "
            f"AVERAGE,PEAK,BURST; set the limit again with: {command}"
        )
