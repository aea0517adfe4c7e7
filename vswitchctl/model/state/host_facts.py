"""The information about a host that `vswitchctl doctor` collects and checks.

If some information cannot be read, the field `unknown` gives the reason, and the related checks are skipped.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, NamedTuple

from vswitchctl.model.helper_policy import HelperPolicy
from vswitchctl.model.state.domains import VifKey
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.libvirt_hooks import HookState
from vswitchctl.model.state.resources import Device as HostDevice
from vswitchctl.model.state.resources import Foreign, Owner
from vswitchctl.model.views.database import ClusterView
from vswitchctl.model.views.verify import ProtectionView

_SizeAndLimit = tuple[int, int]
_ProblemAndLogFile = tuple[str, str]


@dataclass(frozen=True, slots=True)
class BridgeFact:
    """A bridge in the Open vSwitch database. `owner` is None if vswitchctl did not create the bridge."""

    name: str
    owner: Owner | None
    datapath: str
    fail_mode: str
    controllers: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class MirrorFact:
    """A port mirror that another program has configured on a vswitchctl bridge.

    - `output_port` is the port that receives the mirrored packets, or '' if the bridge has none.
    - `output_owner` is the output port's topology object, or None if vswitchctl did not create the port.
    - `selects_packets` is false if the mirror has no source ports.
    - `bridge_has_our_ports` is true if at least one port of the bridge belongs to a topology.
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
    """The state of Open vSwitch on a host.

    - `unknown` is the error if the Open vSwitch database could not be read.
    - `vswitchd` is the error if ovs-vswitchd does not respond.
    - `start` is the instruction for starting Open vSwitch.
    - `managers` contains the OVSDB manager targets that other programs have configured.
    - `ovn` is the value of external_ids:ovn-remote.
    - `connections` is the current and the maximum size of the userspace datapath's conntrack table.
    - `replaced_file` is a program or library of the private Open vSwitch that an update has replaced.
    """

    remote: str = ""
    unknown: str = ""
    vswitchd: str = ""
    start: str = "to start Open vSwitch, run: sudo vswitchctl up"
    version: str = ""
    hardware_offload: bool = False
    dpdk: bool = False
    managers: tuple[str, ...] = ()
    ovn: str = ""
    bridges: tuple[BridgeFact, ...] = ()
    connections: _SizeAndLimit | None = None
    mirrors: tuple[MirrorFact, ...] = ()
    replaced_file: str = ""


@dataclass(frozen=True, slots=True)
class DatabaseFacts:
    """The state of the database that stores the topologies.

    The state comes from this host's database server, or from a remote server if the host runs none.

    - `unknown` is the error if the database could not be read, and `remedy` says how to fix the error.
    - `served` is the schema version of the running database.
    - `wanted` is the schema version that vswitchctl expects.
    - `listening` lists the members that Raft cannot reach, although their port accepts connections.
    - `lost_address` is this host's address in its cluster if the host no longer has that address.
    - `has_joined` is true if the `cluster` commands manage this host.
    """

    remote: str = ""
    unknown: str = ""
    served: str = ""
    wanted: str = ""
    cluster: ClusterView | None = None
    remedy: str = ""
    listening: tuple[str, ...] = ()
    lost_address: str = ""
    has_joined: bool = False


@dataclass(frozen=True, slots=True)
class BackupFact:
    """The state of the daily backup. `summary` describes the last success, and `error` a later failure."""

    summary: str
    error: str = ""
    is_overdue: bool = False


@dataclass(frozen=True, slots=True)
class FileFact:
    """The metadata of a directory, socket or database file. `mode` is None if the path does not exist."""

    path: Path
    kind: Literal["directory", "socket", "database"]
    mode: int | None = None
    uid: int = 0
    size: int = 0


@dataclass(frozen=True, slots=True)
class CertificateFact:
    """The properties of a TLS certificate that the daemon's settings refer to.

    - `host` is the host that the certificate must be issued to, and is empty if any host is acceptable.
    - `name` is the subject name, and `names` contains all names for which the certificate is valid.
    - `starts` and `expires` are the start and the end of the validity period, in seconds since 1970.
    - `key` is true if the certificate matches its private key, and None if the key is unavailable.
    - `ca` is true if vswitchctl's certificate authority (CA) signed the certificate, and None if the CA
      certificate is unavailable.
    - `authority` is true if the CA's private key is on this host.
    - `home` is the value of VSWITCHCTL_PKI_DIR that commands need for this certificate, if any.
    - `is_managed` is true if the cluster renews the certificate automatically.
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
    is_managed: bool = False
    starts: float = 0.0


NEIGHBOUR_LIMIT = "net.ipv4.neigh.default.gc_thresh3"
TERMINAL_LIMIT = "kernel.pty.max"
BUFFER_LIMIT = "net.core.wmem_max"


@dataclass(frozen=True, slots=True)
class KernelFacts:
    """The state of the host's kernel and clock.

    - `loaded` contains the loaded modules, and `found` contains the modules that can be loaded on demand.
    - `capabilities` is the bit mask of the effective capabilities.
    - `synchronised` is true if the clock is synchronised, and None if that is unknown.
    - `now` is the current time, and `built` is the modification time of the program, both in seconds since
      1970. The clock is wrong if `now` is earlier than `built`.
    - `sysctls` maps sysctl names to their values.
    - `shared_limits` has the sysctls that limit sandboxes, if there are any sandboxes.
    - `connections` is the current and the maximum size of the kernel's conntrack table.
    """

    loaded: frozenset[str] = frozenset()
    found: frozenset[str] = frozenset()
    capabilities: int = 0
    synchronised: bool | None = None
    now: float = 0.0
    built: float = 0.0
    sysctls: Mapping[str, str] = field(default_factory=dict)
    connections: _SizeAndLimit | None = None
    missing_helper_modules: frozenset[str] = frozenset()
    shared_limits: Mapping[str, int] = field(default_factory=dict)


Device = tuple[str, str]
"""A network device as (namespace, device name). An empty namespace is the daemon's own namespace.

This pair only identifies a device. `HostDevice` describes the state of a device.
"""


@dataclass(frozen=True, slots=True)
class ForeignFacts:
    """The configuration that other programs have added to vswitchctl's bridges.

    - `objects` contains the added ports and QoS records.
    - `flows` and `meters` count the added flows and meters on each bridge.
    - `filtered` names the port devices that have an ingress qdisc.
    """

    objects: tuple[Foreign, ...] = ()
    flows: Mapping[str, int] = field(default_factory=dict)
    meters: Mapping[str, int] = field(default_factory=dict)
    filtered: frozenset[str] = frozenset()


class PingResult(NamedTuple):
    """The result of pinging another host.

    `answers` is true if any ping got a reply. `whole` is true if a ping with the full path MTU got a reply.
    """

    answers: bool
    whole: bool
    largest: int = 0
    """The size in bytes of the largest IP packet that got a reply, or 0 if that is not known."""


@dataclass(frozen=True, slots=True)
class HostFacts:
    """All information about one host that `vswitchctl doctor` checks.

    - `daemon` is the error if the daemon does not respond, and is otherwise empty.
    - `mtus` holds the MTUs of the devices that carry the topologies' traffic.
    - `nics` holds the MTU in the XML of each VM's NIC, which is 0 if that sets none.
    - `unknown` holds the errors for any further information that could not be read.
    - `devices` holds the network devices that vswitchctl did not create.
    - `queued` says for each device whether its configured QoS queues exist in the kernel.
    - `restarts` maps the name of each process that keeps crashing to its problem and its log file.
    - `unsupervised` is true if vswitchctl's processes would not be restarted after a crash.
    - `absent` holds the configured listen addresses that are missing on the host, by setting name.
    - `hooks` is the state of the libvirt hooks.
    - `only_errors` is true if the caller ignores warnings. Facts that can only cause warnings may then be
      missing, and a check should skip the work for them.
    - `backup` is None if the host takes no daily backup.
    - `protections` holds the state of the safeguards that protect the host from its endpoints.
    """

    daemon: str = ""
    switch: SwitchFacts = field(default_factory=SwitchFacts)
    database: DatabaseFacts = field(default_factory=DatabaseFacts)
    files: tuple[FileFact, ...] = ()
    kernel: KernelFacts = field(default_factory=KernelFacts)
    intent: Intent = field(default_factory=dict)
    mtus: Mapping[Device, int] = field(default_factory=dict)
    foreign: ForeignFacts = field(default_factory=ForeignFacts)
    unknown: Mapping[str, str] = field(default_factory=dict)
    certificates: tuple[CertificateFact, ...] = ()
    host: str = ""
    nics: Mapping[VifKey, int] = field(default_factory=dict)
    devices: Mapping[str, HostDevice] = field(default_factory=dict)
    queued: Mapping[str, bool] = field(default_factory=dict)
    restarts: Mapping[str, _ProblemAndLogFile] = field(default_factory=dict)
    unsupervised: bool = False
    absent: Mapping[str, str] = field(default_factory=dict)
    hooks: HookState = field(default_factory=HookState)
    only_errors: bool = False
    backup: BackupFact | None = None
    protections: tuple[ProtectionView, ...] = ()
    helper_policy: HelperPolicy = "on"
