"""Small topologies in which two lists meet, so that a careless implementation costs their product."""

from collections.abc import Callable
from typing import Any

Data = dict[str, Any]


def address(number: int, last: int, first: int = 10) -> str:
    """Return an address in the /24 subnet with this number."""
    return f"{first}.{number // 250}.{number % 250}.{last}"


def subnets(count: int) -> list[str]:
    return [f"{address(number, 0)}/24" for number in range(count)]


def site(endpoints: int = 1, interface: Callable[[int], Data] = lambda _: {}, **network: Any) -> Data:
    """Return one bridge with the namespaces a0, a1 and so on, which have `ip: auto` in the network 'lan'."""
    namespaces = {
        f"a{number}": {
            "kind": "namespace",
            "tenant": "red",
            "interfaces": {"eth0": {"network": "lan", "ip": "auto", **interface(number)}},
        }
        for number in range(endpoints)
    }
    return {
        "name": "site",
        "tenants": {"red": {}},
        "networks": {"lan": {"tenant": "red", "subnets": ["10.0.0.0/8"], **network}},
        "nodes": {"br": {"kind": "bridge"}, **namespaces},
        "links": [{"ends": [f"{name}:eth0", "br"]} for name in namespaces],
    }


def with_nat(data: Data, **router: Any) -> Data:
    """Add the router 'r', which translates the network 'lan' to the outer network 'wan'."""
    data["networks"]["lan"].setdefault("gateway", "10.0.0.1")
    data["networks"]["wan"] = {"tenant": "red", "subnets": ["100.0.0.0/8"], "gateway": "100.0.0.2"}
    data["nodes"]["up0"] = {"kind": "uplink", "interface": "up0", "network": "wan"}
    data["links"].append({"ends": ["up0", "br"]})
    outside = {"outside": "wan", "nat": "100.0.0.10", "routes": [{"to": "default", "via": "100.0.0.1"}]}
    data["routers"] = {"r": {"tenant": "red", "networks": ["lan"], **outside, **router}}
    return data


def forwarding_all_ports(targets: int) -> Data:
    """Return a site with one port forward that needs 30 port masks for each of its targets."""
    return with_nat(site(), forwards=[{"port": "1-65534", "to": ["a0"] * targets}])


def many_networks(count: int, **network: Any) -> Data:
    """Return a site with one endpoint in each network."""
    data = site(count, lambda number: {"network": f"lan{number}"})
    data["networks"] = {
        f"lan{number}": {"tenant": "red", "subnets": [subnet], **network}
        for number, subnet in enumerate(subnets(count))
    }
    return data


def acls_of_one_group(acls: int, addresses: int) -> Data:
    """Return a site where each endpoint has an ACL of its own, and all ACLs name the same group."""
    rule = {"direction": "in", "action": "allow", "from": {"group": "peers"}}
    return {
        **site(acls, lambda number: {"acls": [f"acl{number}"]}),
        "groups": {"peers": {"addresses": [address(number, 7) for number in range(addresses)]}},
        "acls": {f"acl{number}": [rule] for number in range(acls)},
    }
