"""The manual's examples of networks, with namespaces in the place of the VMs that would join them."""

from typing import Any

import yaml

from tests.support.documents import topology


def _with_namespaces(name: str, addresses: dict[str, list[str]]) -> dict[str, Any]:
    """Return an example whose network `web` needs no libvirt, and has a namespace for each entry."""
    document: dict[str, Any] = yaml.safe_load(topology(name))
    del document["networks"]["web"]["libvirt"]
    for node, ip in addresses.items():
        interfaces = {"eth0": {"network": "web", "ip": ip}}
        document["nodes"][node] = {"kind": "namespace", "bridge": "br0", "interfaces": interfaces}
    return document


def dhcp_example() -> str:
    """Return the file of docs/how-to/set-up-dhcp.md, with the namespaces shop1 and shop2."""
    addresses = {"shop1": ["10.1.0.11/24", "fd00:1::11/64"], "shop2": ["10.1.0.12/24", "fd00:1::12/64"]}
    return yaml.safe_dump(_with_namespaces("named", addresses), sort_keys=False)


def bgp_example() -> str:
    """Return the BGP file of docs/how-to/route-between-networks.md, with a floating IP for web1."""
    document = _with_namespaces("announced", {"web1": ["10.1.0.11/24"], "web2": ["10.1.0.12/24"]})
    document["routers"]["edge"]["floating"] = {"203.0.113.18": "web1"}
    return yaml.safe_dump(document, sort_keys=False)
