"""The data types for the VMs, NICs and networks that libvirt reports."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_interface
from typing import Final, Literal, NamedTuple

from vswitchctl.model.document.vlan_interfaces import nic_of
from vswitchctl.runtime.differences import only_keys

BYPASS_REASONS: Mapping[str, str] = {
    "hostdev": "the VM uses a device of the host directly (PCI passthrough or SR-IOV)",
    "vdpa": "the VM's queues are connected directly to a network card (vDPA)",
    "direct": "macvtap passes the VM's frames directly to a device of the host",
    "user": "QEMU itself opens the VM's connections (SLIRP user-mode networking)",
    "vhostuser": (
        "the NIC is connected to another process through a socket, and has no network device on the host"
    ),
    "mcast": "QEMU sends the VM's frames directly to a multicast address",
    "server": "QEMU sends the VM's frames directly through a socket",
    "client": "QEMU sends the VM's frames directly through a socket",
    "udp": "QEMU sends the VM's frames directly through a socket",
    "internal": "the NIC is connected to a network inside the hypervisor",
    "null": "the NIC is not connected to any network",
    "vds": "the NIC is connected to a VMware distributed switch",
}
"""The libvirt <interface> types whose traffic bypasses Open vSwitch, each with an explanation."""

DEFAULT_MTU = 1500
"""The MTU of a VM's NIC if the domain XML sets no MTU. All NIC models have this default."""


Transport = Literal["", "tls", "tcp"]
"""The protocol on which libvirt accepts remote connections, or '' if it accepts none."""


@dataclass(frozen=True, slots=True)
class DomainInterface:
    """A NIC of a VM, as the live domain XML describes it.

    A field is empty or 0 if the XML does not specify a value.

    - `mac` is in lower case, and `device` is the TAP device.
    - `type` is the effective interface type, such as 'direct' if the NIC's network is a pool of devices.
    - `source` is a network, a bridge or a device, depending on the type.
    - `bridge` is the Linux bridge or Open vSwitch bridge that the NIC is connected to.
    - `interface_id` comes from <virtualport>, and `filter` comes from <filterref>.
    - `host_checksum` is true if the VM may offload checksums to the host. virtio does so unless the XML
      contains <driver><host csum='off'/>.
    - `outbound` is the <bandwidth> limit for the VM's outgoing traffic, in kbit/s.
    - `port` holds libvirt's settings for the Linux bridge port, in the format of `bridge_port.py`.
    - `refuses_isolation` is true if <port isolated='no'/> overrides the setting of the libvirt network.
    """

    mac: str
    type: str
    device: str = ""
    model: str = ""
    source: str = ""
    bridge: str = ""
    portgroup: str = ""
    virtualport: str = ""
    interface_id: str = ""
    mtu: int = 0
    link_up: bool = True
    host_checksum: bool = False
    filter: str = ""
    outbound: int = 0
    port: str = ""
    refuses_isolation: bool = False


@dataclass(frozen=True, slots=True)
class Domain:
    """A VM (domain) as libvirt reports it.

    - `uri` identifies the libvirt connection that reported the domain.
    - `state` is libvirt's name for the state, such as 'running' or 'shut off'.
    - `problem` describes any part of the XML that could not be parsed.
    - `agent` is true if a QEMU guest agent is connected.
    - `starting` is true while QEMU starts, possibly for an incoming migration that libvirt has not announced
      yet.
    - `migration` is 'in' or 'out' while the domain is paused for a live migration.
    - `unread` is true if the domain cannot be read now. `problem` then gives the reason, and the other fields
      hold the last known values.
    - `autostart` is true if the domain starts when the host boots. libvirt sends no event when this setting
      changes.
    """

    uri: str
    name: str
    uuid: str
    state: str
    active: bool
    interfaces: tuple[DomainInterface, ...] = ()
    problem: str = ""
    agent: bool = False
    starting: bool = False
    migration: Literal["", "in", "out"] = ""
    unread: bool = False
    autostart: bool = False

    @property
    def runs(self) -> bool:
        """Check whether the VM is running or paused on this host, and is neither starting nor migrating."""
        return self.active and not self.starting and not self.migration


class Addresses(NamedTuple):
    """The IP addresses of a NIC, such as '10.1.0.5/24'.

    `source` says whether they come from the topology, a lease of libvirt, the guest agent or ARP.
    """

    source: Literal["topology", "lease", "agent", "arp"]
    texts: tuple[str, ...]


class LibvirtServices(NamedTuple):
    """The services of libvirt's dnsmasq in a network. `has_dhcp` is about IPv4."""

    has_dhcp: bool = False
    has_dns: bool = True
    domain: str = ""


DEFAULT_SERVICES: Final = LibvirtServices()
"""libvirt's default, which also stands for the services of a host that has not reported them."""


@dataclass(frozen=True, slots=True)
class LibvirtNetwork:
    """A virtual network that is defined in libvirt.

    - `bridge` is the network's bridge device, if any, which has the `addresses` and the `mac` address.
    - `forward` is the forward mode, and is empty for an isolated network.
    - `virtualport` is the virtual port type, such as 'openvswitch'.
    - `portgroups` contains the names of the port groups.
    - `mtu` is 0 unless the XML sets it. For a network that vswitchctl created, it comes from the stored
      definition, and `autostart` is true if the network starts when the host boots.
    """

    uri: str
    name: str
    uuid: str
    active: bool
    bridge: str = ""
    forward: str = ""
    virtualport: str = ""
    portgroups: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    problem: str = ""
    mtu: int = 0
    autostart: bool = False
    mac: str = ""
    services: LibvirtServices = DEFAULT_SERVICES

    @property
    def subnets(self) -> tuple[str, ...]:
        return tuple(str(ip_interface(text).network) for text in self.addresses)

    @property
    def owns_bridge(self) -> bool:
        """Check whether the network runs on a Linux bridge that libvirt has created for it."""
        return self.active and bool(self.bridge) and self.forward != "bridge"


def index_bridges(networks: Iterable[LibvirtNetwork]) -> dict[str, str]:
    """Map the bridge of each running network to the name of that network."""
    return {network.bridge: network.name for network in networks if network.owns_bridge}


@dataclass(frozen=True, slots=True)
class ObservedDomains:
    """The latest known libvirt domains and networks.

    `silent` maps each unreachable libvirt URI to an error message. The data from these URIs may be out of
    date.
    """

    domains: tuple[Domain, ...] = ()
    networks: tuple[LibvirtNetwork, ...] = ()
    silent: Mapping[str, str] = field(default_factory=dict)

    def network(self, name: str) -> LibvirtNetwork | None:
        return next((network for network in self.networks if network.name == name), None)


def have_networks_changed(before: ObservedDomains | None, after: ObservedDomains | None) -> bool:
    """Check whether libvirt may have restarted a network, which resets its bridge and deletes its leases."""
    if before is None or after is None:
        return before is not after
    return (before.networks, before.silent) != (after.networks, after.silent)


class VifKey(NamedTuple):
    """Identifies a VM's NIC by the VM's name or UUID, and by the NIC's MAC address.

    The TAP device name is not used, because it can change whenever the VM starts.
    """

    domain: str
    mac: str


@dataclass(frozen=True, slots=True)
class Vif:
    """The TAP device and the state of a VM's NIC (virtual interface, VIF) on this host.

    - `device` is the name of the TAP device. If the name is empty, `reason` explains why, and `code`
      may name the kind of that reason.
    - `vm` is the UUID of the VM.
    - `interface_id` is the value for external_ids:iface-id in Open vSwitch.
    - `master` is the Linux bridge that the TAP is currently attached to, if any.
    - `linux_bridge` or `ovs_bridge` records the TAP's bridge and port settings before vswitchctl moved it.
    - `marked_bridge` is the Linux bridge that the TAP's ownership mark names, if it has a mark.
    - `host_checksum` is true if the VM may offload checksums to the host.
    - `mtu` is the MTU with which the VM starts, or 0 if unknown.
    - `has_default_mtu` is true if the NIC's XML sets no MTU.
    - `ours` is true if vswitchctl already manages the TAP, or if the VM is migrating to this host.
    - `filter` is libvirt's network filter.
    - `outbound` is libvirt's outbound rate limit in kbit/s.
    - `isolated` is true if the domain XML requests port isolation on a Linux bridge.
    - `network` is the running NIC's libvirt network, '' if it has none, or None if unknown.
    - `unplugged` is true if vswitchctl manages the TAP, but the TAP has no port and the VM is not arriving.
    """

    device: str = ""
    vm: str = ""
    interface_id: str = ""
    master: str = ""
    linux_bridge: str = ""
    ovs_bridge: str = ""
    status: Literal["in-sync", "pending", "stale", "bypasses"] = "in-sync"
    reason: str = ""
    host_checksum: bool = False
    mtu: int = 0
    has_default_mtu: bool = False
    ours: bool = False
    filter: str = ""
    outbound: int = 0
    isolated: bool = False
    network: str | None = None
    unplugged: bool = False
    code: str = ""
    marked_bridge: str = ""

    @property
    def xml_mtu(self) -> int | None:
        """Return the MTU in the NIC's XML, which is 0 if that sets none, or None if the NIC is unknown."""
        return 0 if self.has_default_mtu else self.mtu or None


@dataclass(frozen=True, slots=True)
class VmAdmission:
    """Says which VMs must stay unplugged, because they may also run on another host.

    - `admitted` is None while the topologies come from the database. While the topologies come from this
      host's disk, only the NICs in this set may be plugged. A NIC is given as (VM's UUID, TAP device).
    - `conflicts` maps a VM's UUID to the evidence that the VM runs elsewhere.
    """

    admitted: frozenset[tuple[str, str]] | None = None
    conflicts: Mapping[str, str] = field(default_factory=dict)

    def admits(self, vif: Vif) -> bool:
        return self.admitted is None or (vif.vm, vif.device) in self.admitted

    def refusal(self, vif: Vif, *, is_assigned_here: bool) -> str:
        """Return the reason why a running NIC must stay unplugged, or '' if the NIC may be plugged."""
        if not is_assigned_here:
            may_be_second_copy = vif.unplugged or vif.vm in self.conflicts
            return (
                "the NIC is unplugged, because the VM belongs to another host" if may_be_second_copy else ""
            )
        if self.admits(vif):
            return ""
        evidence = self.conflicts.get(vif.vm, "this host is checking whether the VM runs on another host")
        return f"the NIC is unplugged, because {evidence}"


@dataclass(frozen=True, slots=True)
class VmFacts:
    """The information about this host's VMs that is needed to configure their switch ports.

    - `domains` contains the names and UUIDs of the existing VMs.
    - `silent` is the error message if libvirt does not respond.
    - `held` describes the TAP devices in Linux bridges, based on their ifalias. It replaces libvirt's data
      while libvirt does not respond. Its keys have the form 'TOPOLOGY/OBJECT'.
    - `unread` holds the error for each VM that could not be read, by name and by UUID.
    - `names` maps each MAC address to its VM's name, or to '' if several VMs have the address.
    - `admission` says which VMs must stay unplugged.
    - `settled_ports` comes from `ObservedNetlink`.
    """

    vifs: Mapping[VifKey, Vif] = field(default_factory=dict)
    domains: frozenset[str] = frozenset()
    silent: str = ""
    held: Mapping[str, Vif] = field(default_factory=dict)
    unread: Mapping[str, str] = field(default_factory=dict)
    names: Mapping[str, str] = field(default_factory=dict)
    admission: VmAdmission = field(default_factory=VmAdmission)
    settled_ports: frozenset[str] = frozenset()

    def vif(self, key: VifKey) -> Vif:
        """Return the state of a VM's NIC, or a placeholder that explains why the NIC is unavailable.

        For a VLAN interface, the result describes the parent NIC.
        """
        key = VifKey(key.domain, nic_of(key.mac))
        vif = self.vifs.get(key)
        if vif is not None:
            return vif
        if self.silent:
            return Vif(status="stale", reason=self.silent)
        if key.domain in self.unread:
            return Vif(status="stale", reason=self.unread[key.domain])
        if key.domain not in self.domains:
            code = "renamed" if self.names.get(key.mac) else "no-domain"
            return Vif(status="pending", reason=self._missing_domain_reason(key), code=code)
        return Vif(
            status="pending",
            reason=f"domain '{key.domain}' has no NIC with MAC address {key.mac}",
            code="no-nic",
        )

    def _missing_domain_reason(self, key: VifKey) -> str:
        """Return the message for a VM that does not exist in libvirt.

        If a VM with another name has the same MAC address, the message suggests that the VM was renamed.
        """
        name = self.names.get(key.mac)
        if not name:
            return f"there is no domain '{key.domain}' yet"
        return (
            f"there is no domain '{key.domain}' yet, but domain '{name}' has the declared MAC address; if "
            f"you renamed the VM, write 'domain: {name}' in the topology. You can use the VM's UUID in "
            "place of the name, because a UUID never changes"
        )

    def of(self, domains: frozenset[str]) -> VmFacts:
        """Return a copy of this object that contains only the data of the given VMs."""
        if not domains:
            return VmFacts()
        vifs = {key: vif for key, vif in self.vifs.items() if key.domain in domains}
        unread = only_keys(self.unread, domains)
        # The names are needed only to explain why a VM is missing.
        all_exist = domains <= self.domains
        names = {} if all_exist else self.names
        return VmFacts(
            vifs=vifs,
            domains=self.domains & domains,
            silent=self.silent,
            held=self.held,
            unread=unread,
            names=names,
            admission=self.admission,
            settled_ports=self.settled_ports,
        )
