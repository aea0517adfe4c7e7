"""Facts about a host, which `doctor` checks: frozen values. No I/O.

Where something could not be read, `unknown` says why, and it is not checked.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, NamedTuple

from vswitchctl.model.state.bond import BondState
from vswitchctl.model.state.domains import VifKey
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Device as HostDevice
from vswitchctl.model.state.resources import Foreign, Owner
from vswitchctl.model.views.database import ClusterView


@dataclass(frozen=True, slots=True)
class BridgeFact:
    """A bridge as the database has it. owner: None where it is not ours."""

    name: str
    owner: Owner | None
    datapath: str
    fail_mode: str
    controllers: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class MirrorFact:
    """A Mirror row on one of our bridges. vswitchctl creates no mirrors, so every such row is foreign.

    `output_port` is empty if the row names no port of its bridge. `output_owner` is None if that port is
    foreign. `selects_packets` is false if the row selects no port. `bridge_has_our_ports` is true if the
    bridge has at least one port of a topology.
    """

    bridge: str
    uuid: str
    name: str
    output_port: str = ""
    output_owner: Owner | None = None
    output_vlan: int | None = None
    selects_packets: bool = True
    bridge_has_our_ports: bool = True


@dataclass(frozen=True, slots=True)
class SwitchFacts:
    """Open vSwitch. unknown: why its database was not read. vswitchd: why ovs-vswitchd does not answer.

    start: what starts it. managers: targets of others' OVSDB connections. ovn: of external_ids:ovn-remote.
    connections: entries of the userspace datapath's conntrack table, and their maximum.
    """

    remote: str
    unknown: str = ""
    vswitchd: str = ""
    start: str = "to start Open vSwitch, run: sudo vswitchctl up"
    version: str = ""
    hardware_offload: bool = False
    dpdk: bool = False
    managers: tuple[str, ...] = ()
    ovn: str = ""
    bridges: tuple[BridgeFact, ...] = ()
    connections: tuple[int, int] | None = None
    mirrors: tuple[MirrorFact, ...] = ()


@dataclass(frozen=True, slots=True)
class DatabaseFacts:
    """The intent database, as this host's member sees it, or the server that was asked where there is none.

    unknown: why it was not read; remedy: what to do then. served, wanted: versions of its schema.
    """

    remote: str
    unknown: str = ""
    served: str = ""
    wanted: str = ""
    cluster: ClusterView | None = None
    remedy: str = ""


@dataclass(frozen=True, slots=True)
class FileFact:
    """Something in the file system. mode: its permissions, None where it is not there."""

    path: Path
    kind: Literal["directory", "socket", "database"]
    mode: int | None = None
    uid: int = 0
    size: int = 0


@dataclass(frozen=True, slots=True)
class CertificateFact:
    """A certificate of `settings`. host: the host that it has to be issued to; '' where that is no matter.

    name, names: of its subject, and all that clients may call it. expires: seconds since 1970.
    key, ca: whether it is of the key beside it, and signed by our certificate authority; None where there is
    none to ask.
    authority: whether the authority's key is on this host. home: the VSWITCHCTL_PKI_DIR that commands about
    it need, '' for none.
    """

    path: Path
    host: str = ""
    unknown: str = ""
    name: str = ""
    names: tuple[str, ...] = ()
    expires: float = 0.0
    key: bool | None = None
    ca: bool | None = None
    authority: bool = False
    home: str = ""


@dataclass(frozen=True, slots=True)
class KernelFacts:
    """loaded: modules that are in the kernel now. found: those that load when they are needed.

    capabilities: the effective set, as bits. synchronised: None where unknown.
    now, built: seconds since 1970; nothing of today is older than the program. sysctls: by their names.
    connections: entries of the kernel's conntrack table, and their maximum.
    """

    loaded: frozenset[str] = frozenset()
    found: frozenset[str] = frozenset()
    capabilities: int = 0
    synchronised: bool | None = None
    now: float = 0.0
    built: float = 0.0
    sysctls: Mapping[str, str] = field(default_factory=dict)
    connections: tuple[int, int] | None = None
    missing_helper_modules: frozenset[str] = frozenset()


Device = tuple[str, str]
"""Network namespace ('' for the daemon's own) and name."""


@dataclass(frozen=True, slots=True)
class ForeignFacts:
    """Foreign objects on our bridges. objects: ports and QoS. flows, meters: how many, by bridge.

    filtered: devices of our ports with an ingress qdisc.
    """

    objects: tuple[Foreign, ...] = ()
    flows: Mapping[str, int] = field(default_factory=dict)
    meters: Mapping[str, int] = field(default_factory=dict)
    filtered: frozenset[str] = frozenset()


class Echo(NamedTuple):
    """The answers to a ping: whether there is one at all, and one to a packet of full size (path MTU)."""

    answers: bool
    whole: bool
    largest: int = 0
    """The size in bytes of the largest IP packet that got a reply, or 0 if that is not known."""


@dataclass(frozen=True, slots=True)
class HostFacts:
    """All facts about a host. daemon: why it does not answer, '' where it is the one that looked.

    host: its name. echoes: of other hosts that tunnels lead to, by address.

    mtus: of devices on the paths. libvirt: URI -> why it does not answer, '' where it does.
    nics: the MTUs of guests' NICs. devices: those that are not ours, by name.
    queued: devices of ports that have queues in Open vSwitch's database -> whether the kernel has them.
    unknown: what else could not be read -> why.
    restarts: servers of ours that keep ending -> what is wrong, and their log.
    unsupervised: nothing would start them again.
    absent: settings that name addresses to listen at -> those that the host does not have.
    bonds: of uplinks, by their owners. services: of networks with `dhcp` -> why theirs does not run, '' where
    it does.
    """

    daemon: str
    switch: SwitchFacts
    database: DatabaseFacts
    files: tuple[FileFact, ...]
    kernel: KernelFacts
    intent: Intent = field(default_factory=dict)
    mtus: Mapping[Device, int] = field(default_factory=dict)
    foreign: ForeignFacts = field(default_factory=ForeignFacts)
    libvirt: Mapping[str, str] = field(default_factory=dict)
    unknown: Mapping[str, str] = field(default_factory=dict)
    certificates: tuple[CertificateFact, ...] = ()
    host: str = ""
    echoes: Mapping[str, Echo] = field(default_factory=dict)
    nics: Mapping[VifKey, int] = field(default_factory=dict)
    devices: Mapping[str, HostDevice] = field(default_factory=dict)
    queued: Mapping[str, bool] = field(default_factory=dict)
    restarts: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    unsupervised: bool = False
    absent: Mapping[str, str] = field(default_factory=dict)
    bonds: Mapping[Owner, BondState] = field(default_factory=dict)
    services: Mapping[Owner, str] = field(default_factory=dict)
