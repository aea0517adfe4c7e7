"""A hosting site with any number of tenants, each of which publishes a server through its own router."""

from typing import Any

ISOLATED = {"never": [{"from": "any", "to": "other_tenants", "except_public": True}]}
UPSTREAM = [{"to": "default", "via": "203.0.112.1"}]


def server(tenant: str, network: str, *addresses: str) -> dict[str, Any]:
    interfaces = {"eth0": {"network": network, "ip": list(addresses)}}
    return {"kind": "namespace", "tenant": tenant, "bridge": "br0", "interfaces": interfaces}


def hosting(tenants: int) -> dict[str, Any]:
    """Return a topology without assertions. Tenant tN has the network tN, the router tN and the node wN."""
    site: dict[str, Any] = {
        "name": "hosting",
        "tenants": ["site"],
        "networks": {"wan": {"tenant": "site", "subnets": ["203.0.112.0/23"], "gateway": ["203.0.112.2"]}},
        "routers": {},
        "nodes": {
            "br0": {"kind": "bridge"},
            "up": {"kind": "uplink", "bridge": "br0", "interface": "wan0", "network": "wan"},
        },
    }
    for number in range(tenants):
        name = f"t{number}"
        site["tenants"].append(name)
        site["networks"][name] = {
            "tenant": name,
            "subnets": [f"10.{number}.0.0/24"],
            "gateway": [f"10.{number}.0.1"],
        }
        site["nodes"][f"w{number}"] = server(name, name, f"10.{number}.0.9/24")
        site["routers"][name] = {
            "tenant": name,
            "networks": [name],
            "outside": "wan",
            "nat": f"203.0.113.{number + 1}",
            "routes": list(UPSTREAM),
            "forwards": [{"port": 443, "to": f"w{number}"}],
        }
    return site
