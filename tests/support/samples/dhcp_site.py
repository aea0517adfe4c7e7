"""A topology with two routed networks, whose DHCP settings a test chooses."""

from typing import Any

MACS = {"web1": "02:00:00:00:00:11", "web2": "02:00:00:00:00:12"}


def dhcp_site(dhcp: Any = True, client: Any = None, **network: Any) -> dict[str, Any]:
    """Return the document. `dhcp` and `network` are keys of network web, and `client` is for node web1."""
    interfaces = {
        name: {"network": "web", "ip": f"10.1.0.{mac[-2:]}/24", "mac": mac} for name, mac in MACS.items()
    }
    if client is not None:
        interfaces["web1"]["dhcp"] = client
    nodes = {
        name: {"kind": "namespace", "tenant": "red", "interfaces": {"eth0": interface}}
        for name, interface in interfaces.items()
    }
    return {
        "name": "site",
        "tenants": {"red": {}},
        "networks": {
            "web": {
                "tenant": "red",
                "subnets": "10.1.0.0/24",
                "gateway": "10.1.0.1",
                "dhcp": dhcp,
                **network,
            },
            "db": {"tenant": "red", "subnets": "10.2.0.0/24", "gateway": "10.2.0.1", "dhcp": True},
        },
        "routers": {"edge": {"tenant": "red", "networks": ["web", "db"]}},
        "nodes": {"br-site": {"kind": "bridge"}, **nodes},
        "links": [{"ends": [f"{name}:eth0", "br-site"]} for name in nodes],
    }


def routes(count: int) -> list[dict[str, str]]:
    """Return a value for the key `dhcp.routes`."""
    return [{"to": f"10.9.{number}.0/24", "via": "10.1.0.9"} for number in range(count)]
