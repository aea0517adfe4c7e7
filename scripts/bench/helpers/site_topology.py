"""The topology of the `site` benchmark: many hosts on one VLAN trunk, with ten tenants.

Each tenant has a web network and a database network, with DHCP, ACLs and source NAT. The VMs are declared but
do not run. Each host also has one real namespace, called a probe.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import yaml

NAME = "site"
TENANTS = tuple(f"t{number}" for number in range(1, 11))
PROBE_NETWORK = "t1-web"
WEB_PORTS = (80, 443)
DATABASE_PORT = 5432
WAN_VLAN = 99
NEXT_HOP = "198.51.100.1"
NAT_ADDRESSES = {tenant: f"198.51.100.{11 + index}" for index, tenant in enumerate(TENANTS)}


class Network(NamedTuple):
    tenant: str
    is_web: bool
    subnet: str
    gateway: str
    vlan: int


NETWORKS = {
    f"{tenant}-{tier}": Network(
        tenant, tier == "web", f"10.{number}.0.0/20", f"10.{number}.0.1", 101 + 2 * index + number
    )
    for index, tenant in enumerate(TENANTS)
    for number, tier in enumerate(("web", "db"), 1)
}


class Endpoint(NamedTuple):
    """A VM or a namespace. `host` is the number of its host, starting at 1."""

    name: str
    host: int
    network: str
    mac: str
    ip: str


def vm(number: int, hosts: int) -> Endpoint:
    """Return one of the VMs, which are spread over all networks and hosts."""
    tier = number // 10 % 2
    (high, low) = divmod(number // 20, 250)
    network = f"{TENANTS[number % 10]}-{('web', 'db')[tier]}"
    mac = f"52:54:00:aa:{number >> 8:02x}:{number & 255:02x}"
    return Endpoint(
        f"vm{number}", number * 7 // 3 % hosts + 1, network, mac, f"10.{tier + 1}.{high + 1}.{low + 1}"
    )


def probe(host: int) -> Endpoint:
    """Return the namespace that a host has from the start."""
    return Endpoint(f"probe{host}", host, PROBE_NETWORK, f"52:54:00:bb:00:{host:02x}", f"10.1.15.{host}")


def added_namespace(number: int, host: int) -> Endpoint:
    """Return a namespace that the benchmark adds to the running site."""
    return Endpoint(f"new{number}", host, PROBE_NETWORK, f"52:54:00:cc:00:{number:02x}", f"10.1.14.{number}")


def rules(network: str, web_ports: Sequence[int]) -> list[dict[str, Any]]:
    """Return the rules of a network's ACL."""
    service: dict[str, Any] = {"ports": list(web_ports)}
    if not NETWORKS[network].is_web:
        service = {"ports": [DATABASE_PORT], "from": {"network": f"{NETWORKS[network].tenant}-web"}}
    return [
        {"direction": "in", "action": "allow", "protocol": "tcp", **service},
        {"direction": "in", "action": "allow", "protocol": "icmp"},
        {"direction": "out", "action": "allow"},
    ]


def node_document(endpoint: Endpoint, *, is_vm: bool = False) -> dict[str, Any]:
    """Return an endpoint's node and link in the syntax of the topology file."""
    interface = {"network": endpoint.network, "ip": f"{endpoint.ip}/20", "acls": endpoint.network}
    kind = {"kind": "vm", "domain": endpoint.name} if is_vm else {"kind": "namespace"}
    name = endpoint.mac if is_vm else "eth0"
    return {
        "node": {**kind, "tenant": NETWORKS[endpoint.network].tenant, "interfaces": {name: interface}},
        "links": [{"ends": [f"{endpoint.name}:{name}", f"br-hv{endpoint.host}"]}],
    }


def file_text(hosts: int, vms: int, added: Sequence[Endpoint], web_ports: Sequence[int]) -> str:
    """Return the topology file of the site."""
    numbers = range(1, hosts + 1)
    trunk = {"wan": WAN_VLAN} | {name: network.vlan for name, network in NETWORKS.items()}
    nodes: dict[str, Any] = {"rack": {"kind": "lan", "interface": "eno1", "trunk": trunk}}
    nodes |= {f"br-hv{host}": {"kind": "bridge", "host": f"hv{host}"} for host in numbers}
    links = [{"ends": [f"br-hv{host}", "rack"]} for host in numbers]
    declared_vms = [vm(number, hosts) for number in range(vms)]
    for endpoints in (list(map(probe, numbers)), declared_vms, added):
        for endpoint in endpoints:
            entry = node_document(endpoint, is_vm=endpoints is declared_vms)
            nodes[endpoint.name] = entry["node"]
            links += entry["links"]
    networks: dict[str, Any] = {
        "wan": {"tenant": "site", "subnets": "198.51.100.0/24", "gateway": "198.51.100.2"}
    }
    for name, (tenant, _, subnet, gateway, _) in NETWORKS.items():
        networks[name] = {"tenant": tenant, "subnets": subnet, "gateway": gateway, "dhcp": {"resolvers": []}}
    document = {
        "name": NAME,
        "hosts": {f"hv{host}": {} for host in numbers},
        "tenants": {tenant: {} for tenant in ("site", *TENANTS)},
        "networks": networks,
        "routers": {tenant: _router(tenant) for tenant in TENANTS},
        "acls": {network: rules(network, web_ports) for network in NETWORKS},
        "nodes": nodes,
        "links": links,
    }
    return yaml.dump(document, Dumper=yaml.CSafeDumper, sort_keys=False, default_flow_style=None, width=200)


def _router(tenant: str) -> dict[str, Any]:
    return {
        "tenant": tenant,
        "networks": [f"{tenant}-web", f"{tenant}-db"],
        "outside": "wan",
        "nat": NAT_ADDRESSES[tenant],
        "routes": [{"to": "default", "via": NEXT_HOP}],
    }
