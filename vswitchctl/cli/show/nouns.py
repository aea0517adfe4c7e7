"""The object types (nouns) that `show` accepts, and their spellings.

Other commands import this module, so this module must avoid slow imports.
"""

from collections.abc import Mapping
from typing import Final

SPELLINGS: Final[Mapping[str, tuple[str, ...]]] = {
    "topologies": ("topology",),
    "hosts": ("host",),
    "tenants": ("tenant",),
    "networks": ("network", "nets", "net", "subnets", "subnet", "vlans", "vlan"),
    "routers": ("router", "gateways", "gateway"),
    "vms": ("vm", "domains", "domain"),
    "nodes": ("node",),
    "interfaces": ("interface", "endpoints", "endpoint", "nics", "nic"),
    "acls": ("acl", "rules", "rule"),
    "groups": ("group",),
    "portgroups": ("portgroup", "port-groups", "port-group"),
    "qos": (),
    "nat": ("nats", "forwards", "port-forwards", "floating-ips"),
    "routes": ("route",),
    "addresses": ("address", "ips", "ip"),
    "leases": ("lease", "dhcp"),
    "bridges": ("bridge",),
    "ports": ("port",),
    "links": ("link",),
    "health": (),
    "macs": ("mac",),
    "connections": ("connection", "conns", "conn"),
    "meters": ("meter",),
    "flows": ("flow",),
    "migrations": ("migration",),
    "events": ("event",),
    "tokens": ("token",),
    "labs": ("lab",),
}
"""Maps the plural name of each object type to its other accepted spellings."""

NOUNS: Final[Mapping[str, str]] = {
    spelling: plural for plural, others in SPELLINGS.items() for spelling in (plural, *others)
}
"""Maps every accepted spelling of an object type to its plural name."""
