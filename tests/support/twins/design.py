"""The site that a seed stands for, and its topology file for each origin of the VMs."""

from dataclasses import dataclass
from enum import StrEnum
from hashlib import sha256
from random import Random
from typing import Any, NamedTuple

import yaml

from vswitchctl.pki.wireguard_keys import KeyPair, pair_of

NAME = "office"
"""`adopt` gives the topology and its network the name that libvirt has for the network."""

BRIDGE = f"ovs-{NAME}"
DOMAIN = f"{NAME}.internal"
SERVER, SERVER_NAME = "203.0.113.5", "mirror.example"
HTTP, ECHO = 80, 7
"""The ports on which the guests and the outside server listen."""

OPEN_RULES = [{"direction": "in", "action": "allow"}, {"direction": "out", "action": "allow"}]


class Origin(StrEnum):
    DECLARED = "declared"
    JOINED = "joined"
    ADOPTED = "adopted"
    CLIENT = "client"
    """The two machines are no VMs, and connect with WireGuard."""


VM_ORIGINS = (Origin.DECLARED, Origin.JOINED, Origin.ADOPTED)


class Vm(NamedTuple):
    name: str
    mac: str
    address: str

    @property
    def keys(self) -> KeyPair:
        return pair_of(sha256(self.mac.encode()).digest())

    def end(self, origin: Origin) -> str:
        return f"{self.name}:{'eth0' if origin is Origin.CLIENT else self.mac}"


@dataclass(frozen=True)
class Design:
    """Two VMs behind the host. `denied` is the port on which `db` or `web` refuses its neighbour."""

    prefix: str
    web: Vm
    db: Vm
    published: int
    denied: int
    denies_by: str
    closed_outside: int
    port_security: bool
    rate: str

    @property
    def vms(self) -> tuple[Vm, Vm]:
        return self.web, self.db

    @property
    def gateway(self) -> str:
        return f"{self.prefix}.1"

    @property
    def subnet(self) -> str:
        return f"{self.prefix}.0/24"


def draw_design(seed: int) -> Design:
    random = Random(seed)
    prefix = random.choice((f"192.168.{random.randrange(100, 200)}", f"10.{random.randrange(1, 200)}.7"))
    web, db = (
        Vm(name, f"52:54:00:aa:{number:02x}:{random.randrange(256):02x}", f"{prefix}.{number}")
        for name, number in zip(("web", "db"), random.sample(range(100, 200), 2), strict=True)
    )
    return Design(
        prefix=prefix,
        web=web,
        db=db,
        published=random.randrange(8000, 9000),
        denied=random.choice((HTTP, ECHO)),
        denies_by=random.choice(("name", "group", "address")),
        closed_outside=random.choice((HTTP, ECHO)),
        port_security=random.choice((True, False)),
        rate=f"{random.randrange(10, 100)}mbit",
    )


def write_libvirt_network(design: Design) -> str:
    """Return the XML of the network that is adopted."""
    hosts = "".join(f"<host mac='{vm.mac}' name='{vm.name}' ip='{vm.address}'/>" for vm in design.vms)
    return (
        f"<network><name>{NAME}</name><forward mode='nat'/><bridge name='virbr0' stp='off'/>"
        f"<domain name='{DOMAIN}' localOnly='yes'/><ip address='{design.gateway}' prefix='24'>"
        f"<dhcp><range start='{design.prefix}.100' end='{design.prefix}.199'/>{hosts}</dhcp></ip></network>"
    )


def write_open_file(design: Design, origin: Origin) -> str:
    """Return a file that means what `adopt` writes: an ACL that allows everything, and an idle router."""
    document = _describe(design, origin, {"acls": "vms", "port_security": False})
    return yaml.safe_dump(document, sort_keys=False)


def write_file(design: Design, origin: Origin, *, denied: int | None = None) -> str:
    """Return the file with rules, a limit and a port forward. `denied` replaces the port of the design."""
    settings = {"acls": "vms", "port_security": design.port_security, "qos": "slow"}
    document = _describe(design, origin, settings)
    web = design.web.end(origin) if origin is Origin.CLIENT else f"{NAME}/web"
    document["routers"]["edge"]["forwards"] = [{"port": design.published, "to": f"{web}:{HTTP}"}]
    peers = {"name": {"interface": web}, "group": {"group": "front"}, "address": {"cidr": design.web.address}}
    denial = {"action": "deny", "protocol": "tcp", "log": True}
    document["acls"]["vms"] = [
        {"direction": "in", **denial, "ports": denied or design.denied, "from": peers[design.denies_by]},
        {"direction": "out", **denial, "ports": design.closed_outside, "to": {"cidr": SERVER}},
        *(dict(rule) for rule in OPEN_RULES),
    ]
    document["groups"] = {"front": {"members": [web]}}
    document["qos"] = {"slow": {"max_rate": design.rate}}
    return yaml.safe_dump(document, sort_keys=False)


def _describe(design: Design, origin: Origin, settings: dict[str, Any]) -> dict[str, Any]:
    network: dict[str, Any] = {"subnets": design.subnet, "gateway": design.gateway, "dhcp": True}
    nodes: dict[str, Any] = {BRIDGE: {"kind": "bridge"}}
    published = {"libvirt": NAME, "portgroups": {"default": settings}}
    match origin:
        case Origin.DECLARED:
            for vm in design.vms:
                interfaces = {vm.mac: {"network": NAME, "ip": f"{vm.address}/24", **settings}}
                nodes[vm.name] = {"kind": "vm", "domain": vm.name, "bridge": BRIDGE, "interfaces": interfaces}
        case Origin.CLIENT:
            for vm in design.vms:
                interface = {"network": NAME, "ip": f"{vm.address}/24", "mac": vm.mac, **settings}
                interfaces = {"eth0": interface | {"port_security": True}}
                nodes[vm.name] = {"kind": "wireguard", "key": vm.keys.public, "interfaces": interfaces}
        case Origin.JOINED:
            network |= {**published, "addresses": {vm.name: vm.address for vm in design.vms}}
        case Origin.ADOPTED:
            network = {"adopted": True, **published}
    return {
        "name": NAME,
        "networks": {NAME: network},
        "routers": {"edge": {"networks": [NAME], "through_host": True}},
        "nodes": nodes,
        "acls": {"vms": OPEN_RULES},
    }
