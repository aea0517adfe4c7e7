"""Virtual machines, their NICs, and networks, as libvirt reports them: frozen data. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from vswitchctl.model.document.vlan_interfaces import nic_of

BYPASSES: Mapping[str, str] = {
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
"""Types of <interface> (libvirt's domain format) without a TAP device, and what they have in its place."""

DEFAULT_MTU = 1500
"""MTU of a guest's NIC without one in its XML: the default of virtio and all others."""


Transport = Literal["", "tls", "tcp"]
"""How other hosts' libvirts connect to one, as in 'qemu+tls://'; '' where they do not."""


@dataclass(frozen=True, slots=True)
class DomainInterface:
    """A NIC of a domain, from its live XML. Texts are '' where the XML does not say.

    mac: lower case. device: the TAP. type: the effective one where that differs from what is written, as
    'direct' of a network that is a pool of devices. source: network, bridge or device, by its type.
    bridge: the Linux or Open vSwitch bridge that it leads to.
    filter: the network filter of <filterref>. outbound: <bandwidth> of what the guest sends, in kbit/s, 0 for
    no limit. port: what libvirt sets on the port of a Linux bridge, as `bridge_port.py` writes it.
    interface_id: of <virtualport>. mtu: 0 where not said. host_checksum: the guest may leave checksums to the
    host, as virtio does unless <driver><host csum='off'/> stands there.
    refuses_isolation: the NIC has <port isolated='no'/>, which overrides the setting of its libvirt network.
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
    """A domain. uri: the connection that reported it. state: in libvirt's words, 'running', 'shut off', ...

    problem: what of its XML could not be parsed, '' where all was. unread: libvirt does not describe it now;
    the rest is what was known, and `problem` says why. agent: a guest agent is connected.
    starting: its QEMU is, be it for an incoming live migration that libvirt has not announced yet.
    migration: it is paused because it comes from another host, or goes to one.
    autostart: libvirt starts the domain when the host boots. A change of this setting causes no event.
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
        """Whether it is on this host alone, running or paused."""
        return self.active and not self.starting and not self.migration


class Addresses(NamedTuple):
    """A NIC's addresses, as libvirt knows them. source: DHCP lease, agent or ARP. texts: '10.1.0.5/24'."""

    source: Literal["lease", "agent", "arp"]
    texts: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class LibvirtNetwork:
    """A network of libvirt's. forward: '' for an isolated one. bridge: its device, '' where it has none.

    portgroups: their names. virtualport: its type, 'openvswitch' for a network on Open vSwitch.
    subnets: of its bridge's own addresses.
    mtu: the MTU in the stored definition. autostart: libvirt starts the network when the host boots.
    The last two fields are read only for the networks of vswitchctl.
    """

    uri: str
    name: str
    uuid: str
    active: bool
    bridge: str = ""
    forward: str = ""
    virtualport: str = ""
    portgroups: tuple[str, ...] = ()
    subnets: tuple[str, ...] = ()
    problem: str = ""
    mtu: int = 0
    autostart: bool = False


@dataclass(frozen=True, slots=True)
class ObservedDomains:
    """The last report of every connection. silent: URI -> why it does not answer; its domains may differ."""

    domains: tuple[Domain, ...] = ()
    networks: tuple[LibvirtNetwork, ...] = ()
    silent: Mapping[str, str] = field(default_factory=dict)


class VifKey(NamedTuple):
    """The identity of a NIC: never the name of its device, which libvirt gives anew at every start.

    domain: its name, or its UUID, which stays when it is renamed.
    """

    domain: str
    mac: str


@dataclass(frozen=True, slots=True)
class Vif:
    """The device of a NIC on this host, and its state.

    device: its TAP, '' where it has none now, and `reason` says why. status: of its entity.
    vm: the domain's UUID. interface_id: what external_ids:iface-id says.
    master: the Linux bridge that the TAP is a port of now, '' for none.
    linux_bridge, ovs_bridge: what it was a port of before it was ours, '' for none, and that port's settings.
    mtu: what its guest may send, 0 where that is not known.
    host_checksum: the guest may leave checksums to the host. ours: it is a port of ours already, or its guest
    is migrating to this host. filter, outbound: see `DomainInterface`.
    isolated: a Linux bridge would keep it apart from other isolated ports.
    alone: where libvirt itself puts its TAP, no other machine hears it.
    network: the libvirt network that a running NIC names, '' if it names none, and None if that is unknown.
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
    ours: bool = False
    filter: str = ""
    outbound: int = 0
    isolated: bool = False
    alone: bool = False
    network: str | None = None


@dataclass(frozen=True, slots=True)
class VmFacts:
    """Facts about virtual machines, for the compiler.

    domains: names and UUIDs of those there are. silent: why libvirt does not answer now, '' where it does.
    held: while libvirt does not answer, what TAPs in Linux bridges say of themselves, by their owner's text.
    unread: names and UUIDs of domains that libvirt does not describe now, and why.
    names: MAC address -> the domain that has it, '' where there are several.
    """

    vifs: Mapping[VifKey, Vif] = field(default_factory=dict)
    domains: frozenset[str] = frozenset()
    silent: str = ""
    held: Mapping[str, Vif] = field(default_factory=dict)
    unread: Mapping[str, str] = field(default_factory=dict)
    names: Mapping[str, str] = field(default_factory=dict)

    def vif(self, key: VifKey) -> Vif:
        """The NIC's device, or why that is not known; of a VLAN interface that of its NIC."""
        key = VifKey(key.domain, nic_of(key.mac))
        vif = self.vifs.get(key)
        if vif is not None:
            return vif
        if self.silent:
            return Vif(status="stale", reason=self.silent)
        if key.domain in self.unread:
            return Vif(status="stale", reason=self.unread[key.domain])
        if key.domain not in self.domains:
            return Vif(status="pending", reason=self._missing_domain_reason(key))
        return Vif(status="pending", reason=f"domain '{key.domain}' has no NIC with MAC address {key.mac}")

    def _missing_domain_reason(self, key: VifKey) -> str:
        """Return the reason for a missing domain, with a remedy if another domain has the NIC."""
        name = self.names.get(key.mac)
        if not name:
            return f"there is no domain '{key.domain}' yet"
        return (
            f"there is no domain '{key.domain}' yet, but domain '{name}' has the declared MAC address; if "
            f"you renamed the VM, write 'domain: {name}' in the topology. You can use the VM's UUID in "
            "place of the name, because a UUID never changes"
        )

    def of(self, domains: frozenset[str]) -> VmFacts:
        """The facts about these domains alone."""
        if not domains:
            return VmFacts()
        vifs = {key: vif for key, vif in self.vifs.items() if key.domain in domains}
        unread = {name: reason for name, reason in self.unread.items() if name in domains}
        names = {} if domains <= self.domains else self.names
        return VmFacts(vifs, self.domains & domains, self.silent, self.held, unread, names)
