"""Check the health of the VM interfaces on this host by sending probe packets.

`drivers/vm_probe/__init__.py` explains the probes.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from vswitchctl.compiler.checksum_detour import find_detour
from vswitchctl.compiler.vm_nic_facts import TAP_INTERFACE_TYPES
from vswitchctl.diagnostics.flows.vm_addresses import find_vm_addresses
from vswitchctl.diagnostics.health.causes import dhcp_cause
from vswitchctl.diagnostics.health.check import PROBE_TIMEOUT, HealthSnapshot, is_applied
from vswitchctl.diagnostics.health.vm_expectations import (
    ExpectedInterface,
    RefusedNic,
    expected_interfaces,
)
from vswitchctl.diagnostics.health.vm_guest_mtus import GuestMtus
from vswitchctl.diagnostics.health.vm_history import VmHistory, is_running
from vswitchctl.diagnostics.health.vm_verdicts import (
    JUST_STARTED,
    WORKING,
    NicVerdict,
    judge_absent_vm,
    judge_addresses,
    judge_lease,
    judge_missing_nic,
    judge_mtu,
    judge_nic,
    judge_refused_nic,
)
from vswitchctl.drivers.vm_probe.tap_socket import read_mtus
from vswitchctl.model.entity_id import Section, split_entity
from vswitchctl.model.faults import Fault
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.domains import Domain, DomainInterface, ObservedDomains
from vswitchctl.model.state.joined_nics import is_ours
from vswitchctl.model.state.resources import DesiredState, Owner, PortKey
from vswitchctl.model.views.health import FAULTS, Blockage, Health, libvirt_cause, switch_cause
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.memo import Latest
from vswitchctl.runtime.time_scale import scaled
lazy from vswitchctl.drivers.vm_probe.probe import ProbeTarget, probe_interfaces

START_TIMEOUT: Final = scaled(5.0)
"""An interface is not reported as faulty for this many seconds after its VM starts, resumes or migrates."""

REPLY_TIMEOUT: Final = 1.5 * PROBE_TIMEOUT
"""The timeout in seconds for a VM to reply to a probe. It includes time to wait for a CPU."""

READ_TIMEOUT: Final = scaled(0.5)
"""The health check waits at most this many seconds for libvirt to report the state of the VMs."""

MAX_VM_RELOADS: Final = 50
"""One health check reads the state of at most this many VMs from libvirt.

Later health checks read the remaining VMs.
"""

_WORST_FIRST: Final = (Health.DOWN, Health.DEGRADED, Health.UNCHECKED, Health.INACTIVE, Health.OK)

_Expected = ExpectedInterface | RefusedNic


class DomainIndex:
    """An index of libvirt's domains by UUID, and by name if the name is unique."""

    def __init__(self, observed: ObservedDomains) -> None:
        self.silent = observed.silent  # The libvirt URIs that do not reply.
        self.own_networks = {network.name for network in observed.networks if is_ours(network.uuid)}
        self._domains: dict[str, Domain | None] = {}
        for domain in observed.domains:
            is_ambiguous = domain.name in self._domains
            self._domains[domain.name] = None if is_ambiguous else domain
        self._domains.update((domain.uuid, domain) for domain in observed.domains)

    def get(self, name_or_uuid: str) -> Domain | None:
        return self._domains.get(name_or_uuid)


@dataclass(slots=True)
class _Evidence:
    """The data that was collected to check the health of the VMs: ports, MTUs and probe replies.

    `senders` has the form {TAP device: {source IP address: source MAC address}}. `is_complete` is false
    if replies may have been lost. `leases` has the addresses that interfaces got from another DHCP server.
    """

    snapshot: HealthSnapshot
    ports: Mapping[Owner, Sequence[PortKey]]
    mtus: Mapping[str, int] = field(default_factory=dict)
    senders: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    is_complete: bool = True
    leases: Mapping[Owner, tuple[str, ...]] = field(default_factory=dict)


class InterfaceObserver:
    """Checks the health of VM interfaces by sending probe packets and querying libvirt."""

    def __init__(self, loop: LoopHandle) -> None:
        self._loop = loop
        # `Latest` wraps a function, and reuses its last result while the argument stays the same.
        self._index_domains = Latest(DomainIndex)
        self._group_ports = Latest(_ports_by_owner)
        self._reload_queue: list[str] = []
        self._history = VmHistory()
        self._guest_mtus = GuestMtus()
        last_pass = loop.snapshot().last_pass
        # Start the history with the VMs that already run. There is no earlier pass to compare with.
        self._history.record(before=last_pass, after=last_pass)
        loop.watch(self._history)

    def observe(self, snapshot: HealthSnapshot) -> list[Fault]:
        """Return the health of each VM interface, and of each NIC that could not join its network."""
        parts = [
            part for stored in snapshot.topologies for part in expected_interfaces(stored, snapshot.host)
        ]
        driver = self._loop.domains
        if not parts or driver is None:
            self._guest_mtus.update(())
            return []
        domains = self._index_domains(driver.read())
        evidence = self._measure(parts, domains, snapshot)
        verdicts = [self._judge(part, domains, evidence) for part in parts]
        suspect_uuids = _find_vms_to_reload(parts, verdicts, domains)
        if suspect_uuids:
            driver.refresh(self._next_reload_batch(suspect_uuids), READ_TIMEOUT)
            domains = self._index_domains(driver.read())
            verdicts = [self._judge(part, domains, evidence) for part in parts]
        return [
            _build_health_view(part, verdict, domains, evidence)
            for part, verdict in zip(parts, verdicts, strict=True)
        ]

    def _next_reload_batch(self, uuids: set[str]) -> set[str]:
        """Return the next batch of VMs to reload from libvirt, in round-robin order."""
        # VMs that are already queued keep their turn, new ones follow, and the batch moves to the end.
        still_queued = [uuid for uuid in self._reload_queue if uuid in uuids]
        already_queued = set(still_queued)
        queue = still_queued + [uuid for uuid in uuids if uuid not in already_queued]
        batch = queue[:MAX_VM_RELOADS]
        self._reload_queue = queue[MAX_VM_RELOADS:] + batch
        return set(batch)

    def _measure(
        self, parts: Sequence[_Expected], domains: DomainIndex, snapshot: HealthSnapshot
    ) -> _Evidence:
        evidence = _Evidence(snapshot, self._group_ports(snapshot.last_pass.desired))
        plugged = find_tap_devices(parts, domains)
        self._guest_mtus.update(plugged)
        if plugged:
            evidence.mtus = read_mtus({device for _, device in plugged})
        evidence.leases = self._find_leases([part for part, _ in plugged], snapshot)
        addresses = {part.owner: evidence.leases.get(part.owner, part.interface.ip) for part, _ in plugged}
        addressed = [(part, device) for part, device in plugged if addresses[part.owner]]
        if addressed:
            # Import the probe code only when it is needed, because os-ken's packet library loads slowly.
            former_addresses = self._history.former_addresses
            targets = [
                ProbeTarget(device, part.mac, part.tag, addresses[part.owner], former_addresses(part.mac))
                for part, device in addressed
            ]
            result = probe_interfaces(targets, REPLY_TIMEOUT)
            evidence.senders = result.senders
            evidence.is_complete = result.is_complete
        return evidence

    def _find_leases(
        self, parts: Sequence[ExpectedInterface], snapshot: HealthSnapshot
    ) -> dict[Owner, tuple[str, ...]]:
        """Return the IPv4 addresses that the VMs have from another DHCP server, as far as they are known."""
        ends = defaultdict[str, list[str]](list)
        for part in parts:
            network = snapshot.intent[part.owner.topology].topology.networks[part.interface.network]
            if network.external_dhcp:
                ends[part.owner.topology].append(part.name)
        leases = {}
        for name, names in ends.items():
            found = find_vm_addresses(self._loop, snapshot.intent[name], names, may_ask=False)
            for end, (source, texts) in found.items():
                ipv4 = tuple(text for text in texts if ":" not in text)
                if source != "topology" and ipv4:
                    leases[Owner(name, Section.INTERFACES.id(end))] = ipv4
        return leases

    def _judge(self, part: _Expected, domains: DomainIndex, evidence: _Evidence) -> NicVerdict:
        domain = domains.get(part.domain)
        if domain is None or domain.unread or not is_running(domain):
            return judge_absent_vm(domain, libvirt_replies=not domains.silent)
        if isinstance(part, RefusedNic):
            return judge_refused_nic(part)
        nic = _find_nic(domain, part.mac)
        if nic is None:
            verdict = judge_missing_nic(part, domain)
        else:
            verdict = self._judge_running(part, domain, nic, domains, evidence)
        if verdict.health not in FAULTS:
            return verdict
        # A fault is expected while the topology is being applied or the VM is starting.
        if not is_applied(part.owner.topology, evidence.snapshot.intent, evidence.snapshot.last_pass):
            return NicVerdict(Health.INACTIVE, "the topology of this VM has not been applied yet")
        if nic is not None and nic.link_up and self._history.age(domain, nic) < START_TIMEOUT:
            return JUST_STARTED
        return verdict

    def _judge_running(
        self,
        part: ExpectedInterface,
        domain: Domain,
        nic: DomainInterface,
        domains: DomainIndex,
        evidence: _Evidence,
    ) -> NicVerdict:
        """Run all checks on an interface of a running VM, and return the worst result."""
        if nic.type not in TAP_INTERFACE_TYPES:
            return NicVerdict(
                Health.UNCHECKED, f"$vm has a NIC of type '{nic.type}', which bypasses the switch"
            )
        has_tap_device = nic.device in evidence.mtus  # Only a device that exists has an MTU.
        if domain.uri in domains.silent and not has_tap_device:
            return NicVerdict(Health.UNCHECKED, "$vm has lost its TAP device, and libvirt does not say why")
        verdicts = [
            judge_nic(part, domain.name, nic, domains.own_networks),
            _judge_port(part, evidence),
            self._judge_replies(part, nic, evidence),
            self._guest_mtus.judge(part, nic.device),
        ]
        # The redirect of a checksum detour ignores the MTU of the TAP device.
        if find_detour(evidence.snapshot.last_pass.desired.netlink, nic.device) is None:
            verdicts.append(judge_mtu(part, nic.device, evidence.mtus.get(nic.device)))
        return min(verdicts, key=lambda verdict: _WORST_FIRST.index(verdict.health))

    def _judge_replies(
        self, part: ExpectedInterface, nic: DomainInterface, evidence: _Evidence
    ) -> NicVerdict:
        leases = evidence.leases.get(part.owner)
        if not part.interface.ip and not leases:
            return WORKING
        if nic.device not in evidence.senders:  # The probes did not cover this device.
            return JUST_STARTED
        senders = evidence.senders[nic.device]
        if leases:
            verdict = judge_lease(part, strip_prefix_length(leases[0]), senders)
        else:
            verdict = judge_addresses(part, senders, self._history.former_addresses(part.mac))
        if verdict.health in FAULTS and not evidence.is_complete:
            return NicVerdict(
                Health.UNCHECKED,
                (
                    "the connectivity of $vm cannot be checked, because an ARP flood on the host may "
                    "hide the VM's ARP replies"
                ),
            )
        return verdict


def _find_vms_to_reload(
    parts: Sequence[_Expected], verdicts: Sequence[NicVerdict], domains: DomainIndex
) -> set[str]:
    """Return the UUIDs of the active VMs that seem faulty or cannot be probed.

    Their state must be read from libvirt again, because a VM may have stopped during the health check, and
    because libvirt sends no event when a link goes down.
    """
    uuids = set()
    for part, verdict in zip(parts, verdicts, strict=True):
        cannot_be_probed = isinstance(part, ExpectedInterface) and not part.interface.ip
        if verdict.health in FAULTS or cannot_be_probed:
            domain = domains.get(part.domain)
            if domain is not None and domain.active:
                uuids.add(domain.uuid)
    return uuids


def find_tap_devices(parts: Sequence[_Expected], domains: DomainIndex) -> list[tuple[ExpectedInterface, str]]:
    """Return the interfaces of running VMs that have a TAP device, each with the name of the device."""
    found = []
    for part in parts:
        if not isinstance(part, ExpectedInterface):
            continue
        domain = domains.get(part.domain)
        if domain is None or not is_running(domain):
            continue
        nic = _find_nic(domain, part.mac)
        if nic is not None and nic.type in TAP_INTERFACE_TYPES and nic.device:
            found.append((part, nic.device))
    return found


def _find_nic(domain: Domain, mac: str) -> DomainInterface | None:
    return next((nic for nic in domain.interfaces if nic.mac == mac), None)


def _judge_port(part: ExpectedInterface, evidence: _Evidence) -> NicVerdict:
    """Return 'down' if the last reconcile pass could not connect the VM's NIC to its bridge."""
    snapshot = evidence.snapshot
    last_pass = snapshot.last_pass
    outcome = last_pass.outcomes.get(part.owner.topology)
    ports = evidence.ports.get(part.link, ())
    has_port_number = bool(ports) and last_pass.ovs is not None and ports[0] in last_pass.ovs.ofports
    if outcome is None or has_port_number:
        return WORKING
    # Prefer a failure of the link, then the reason why the interface is pending, and then that of the link.
    reason = outcome.failures.get(part.link) or outcome.pending.get(part.owner)
    remark = outcome.remarks.get(part.link)
    if remark is not None and remark.is_awaited:
        return NicVerdict(Health.INACTIVE, remark.reason)
    if not reason and remark is not None and remark.status == "pending":
        reason = remark.reason
    if not reason:
        return WORKING
    return NicVerdict(
        Health.DOWN,
        f"$vm is not connected to network {part.interface.network}: {reason}",
        f"Show the details: vswitchctl show topology {part.owner.topology}",
        explained_by=(switch_cause(snapshot.host), libvirt_cause(snapshot.host)),
    )


def _ports_by_owner(desired: DesiredState) -> dict[Owner, list[PortKey]]:
    ports = defaultdict[Owner, list[PortKey]](list)
    for key, port in desired.ovs.ports.items():
        if port.vif is not None or port.type == "patch":  # A VM's VLAN interface uses a patch port.
            ports[port.owner].append(key)
    return ports


def _build_health_view(
    part: _Expected, verdict: NicVerdict, domains: DomainIndex, evidence: _Evidence
) -> Fault:
    host = evidence.snapshot.host
    domain = domains.get(part.domain)
    vm = domain.name if domain is not None else split_entity(part.owner.entity).node
    ports: Sequence[PortKey] = ()
    explained_by = verdict.explained_by
    if isinstance(part, ExpectedInterface):
        ports = evidence.ports.get(part.link, ())
        if verdict.lacks_lease:
            explained_by += (dhcp_cause(host, part.owner.topology, part.interface.network),)
    return Fault(
        kind="vm-interface",
        name=part.name,
        topology=part.owner.topology,
        entity=part.owner.entity,
        severity=verdict.health,
        reason=verdict.reason(vm, host),
        remedy=verdict.remedy,
        condition=verdict.condition,
        ports=tuple(port.name for port in ports),
        explained_by=explained_by,
        blocks=_list_blockages(verdict, ports),
    )


def _list_blockages(verdict: NicVerdict, ports: Sequence[PortKey]) -> tuple[Blockage, ...]:
    """Describe which packets each port loses: all, the large ones, or those of one IP version."""
    loses_packets = verdict.health is Health.DOWN or verdict.max_packet != 0 or verdict.ip_version != 0
    if not loses_packets:
        return ()
    return tuple(
        Blockage(
            bridge=port.bridge,
            port=port.name,
            larger_than=verdict.max_packet,
            ip_version=verdict.ip_version,
            spares_dhcp=verdict.lacks_address,
        )
        for port in ports
    )
