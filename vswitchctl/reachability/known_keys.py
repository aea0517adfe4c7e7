"""List the keys of a topology file whose effect on the traffic this model knows.

A plan names the change of any other key as not compared, so a key that is missing here is never called safe.
"""

from typing import Final

_NIC_KEYS: Final = "network ip chosen mac acls audit trunk qos storm"
_NODE_KEYS: Final = "host tenant movable"

KNOWN_KEYS: Final = {
    "ACL rule": "position direction action protocol ports icmp_type stateful log from to",
    "QoS profile": "max_rate burst min_rate max_pps mechanism dscp",
    "assertion": "protocol ports from to except except_public",
    "bridge": "host datapath",
    "floating IP": "to",
    "group": "members addresses",
    "host-port": _NODE_KEYS,
    "interface": f"{_NIC_KEYS} subnets",
    "link": "kind cost number emulate",
    "namespace": f"{_NODE_KEYS} external",
    "network": "tenant subnets range reserved addresses vm_subnets vni mac_ageing storm libvirt "
    "external_dhcp",
    "port forward": "to affinity",
    "port group": _NIC_KEYS,
    "route": "network",
    "router": "tenant networks connects outside nat",
    "tun": _NODE_KEYS,
    "vm": _NODE_KEYS,
    "wireguard": _NODE_KEYS,
}
"""The keys of each kind of object that are modelled, or that neither allow nor block traffic."""

KNOWN_INNER_KEYS: Final = ("dhcp.records.",)
"""The beginnings of the keys that neither allow nor block traffic, although the key around them may."""

UNKNOWN_NEIGHBOURS: Final = frozenset({"uplink", "lan"})
"""The file does not say which systems are behind these objects."""
