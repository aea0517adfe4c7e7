"""The facts that libvirt owns about an adopted network, and the input for that network's flows."""

from typing import Final, NamedTuple

from pydantic import BaseModel, ConfigDict

from vswitchctl.model.document.value_types import DomainName, InterfaceAddress, Mac, Mtu
from vswitchctl.model.state.domains import DEFAULT_SERVICES, LibvirtServices
from vswitchctl.model.state.owner import Owner

FEATURE: Final = "adopted_networks"

MAX_DOMAIN_LENGTH: Final = 253
"""RFC 1035 section 2.3.4 allows no longer name."""


class AdoptedFacts(BaseModel):
    """The facts of an adopted network, as its host has last read them from libvirt.

    - `libvirt` is the name of the network in libvirt, or '' for a plain Linux bridge.
    - `bridge` is the network's Linux bridge while the network runs, and `mac` is that bridge's address.
    - `addresses` has the host's addresses in the network, and `forward` is libvirt's forward mode.
    - `successors` pairs each declared domain that is gone with the UUID of the VM that now has its NIC.
    """

    model_config = ConfigDict(frozen=True, defer_build=True)

    network: str
    libvirt: str = ""
    bridge: str = ""
    mac: Mac | None = None
    addresses: tuple[InterfaceAddress, ...] = ()
    forward: str = ""
    mtu: Mtu | None = None
    services: LibvirtServices = DEFAULT_SERVICES
    successors: tuple[tuple[str, DomainName], ...] = ()


class AdoptedLease(NamedTuple):
    """An address, with its prefix length, that libvirt has leased to a NIC or else only reserves."""

    topology: str
    network: str
    mac: str
    address: str
    is_reserved: bool = False


class Adoptions(NamedTuple):
    """The facts and leases of a host's adopted networks. Each of the `facts` follows its topology's name."""

    facts: frozenset[tuple[str, AdoptedFacts]] = frozenset()
    leases: frozenset[AdoptedLease] = frozenset()


NO_ADOPTIONS: Final = Adoptions()


class AdoptedHost(NamedTuple):
    """The host's IPv4 and MAC address, which the VMs of an adopted libvirt network use as their gateway.

    `subnet` has the address and the mask of the subnet that the host shares with them.
    """

    address: int
    mac: int
    subnet: tuple[int, int]


class AdoptedRouter(NamedTuple):
    """Which of the packets for the host a router takes instead. `mac` is its address in the network.

    - `prefixes` are the destinations that only the router reaches, each as an address and a mask.
    - `floating` has the senders with a floating IP, and `targets` those behind a port forward.
    - `zone` is the conntrack zone of the router's NAT.
    """

    mac: int
    prefixes: tuple[tuple[int, int], ...]
    floating: tuple[int, ...]
    targets: tuple[int, ...]
    zone: int


class AdoptedNetwork(NamedTuple):
    """An adopted network on a bridge. `passes_tags` is true if its ports may exchange tagged frames."""

    owner: Owner
    tag: int
    link: Owner | None
    passes_tags: bool
    host: AdoptedHost | None
    router: AdoptedRouter | None
