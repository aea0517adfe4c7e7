"""Recognise an everyday task by the words of a command that does not exist, and say how it is done."""

import re
from collections.abc import Iterable
from typing import Final

_APPLY: Final = " in the topology file, and then use: vswitchctl apply FILE"

TASKS: Final = {
    "floating fip public": "add 'floating: {192.0.2.9: NETWORK/VM}' to the router" + _APPLY,
    "forward forwarding portforward expose publish dnat": (
        "add 'forwards: [{port: 8080, to: \"NETWORK/VM:80\"}]' to the router" + _APPLY
    ),
    "delay latency loss jitter netem emulate impair": (
        "add 'emulate: {delay: 20ms, loss: 1%, rate: 10mbit}' to the link" + _APPLY
    ),
    "limit rate ratelimit bandwidth throttle shape qos": (
        "add 'qos: {slow: {max_rate: 10mbit}}' and give the port group or interface 'qos: slow'" + _APPLY
    ),
    "allow permit open deny block drop isolate quarantine firewall rule": (
        "find the ACL with 'vswitchctl show interfaces', and use: vswitchctl acl add ACL --from PEER --tcp "
        "PORT --action allow|deny"
    ),
    "dns hostname nameserver resolver": (
        "give the network 'dhcp: {records: {NAME: ADDRESS}}' for a name, or 'dhcp: {resolvers: [ADDRESS]}' "
        "for another DNS server" + _APPLY
    ),
    "mirror span": "add 'mirror: {to: \"SENSOR:eth0\"}' to the port group or interface" + _APPLY,
    "mtu": "add 'mtu: BYTES' to the network" + _APPLY,
    "vlan trunk uplink": (
        "add a node such as 'rack: {kind: lan, hosts: all, interface: eth1, trunk: {NETWORK: 101}}', and "
        "give the network 'range: FIRST-LAST' with addresses that no machine of the LAN uses" + _APPLY
    ),
    "route": "add 'routes: [{to: SUBNET, via: NEXT_HOP}]' to the router" + _APPLY,
    "nat internet masquerade": (
        "give the router 'through_host: true' for NAT, or 'forwards: [{port: 8080, to: \"NETWORK/VM:80\"}]' "
        "for a port forward" + _APPLY
    ),
    "ip addr address addresses lease reserve static ssh": (
        "to see addresses, use 'vswitchctl show vms'. To choose one, use: vswitchctl vm address VM ADDRESS"
    ),
    "disconnect detach unplug": "to disconnect a VM, use: vswitchctl vm detach VM MAC",
    "connect attach plug nic": (
        "to connect a VM, use: virsh attach-interface VM network NETWORK --model virtio --persistent"
    ),
    "tcpdump sniff pcap": "use: vswitchctl capture VM --write FILE",
    "stat statistic traffic usage metric counter hit": (
        "use 'vswitchctl top' for traffic rates, or 'vswitchctl acl list' for the hits of each rule"
    ),
    "dump ofctl": "use 'vswitchctl flows' for the flows, or 'vswitchctl export' for the topology file",
    "save snapshot config": "use 'vswitchctl export' for the topology file, or: vswitchctl db backup FILE",
    "draw map diagram dashboard gui": "use 'vswitchctl graph' for a drawing, or: vswitchctl ui",
    "user login": "use: vswitchctl token invite NAME --role operator",
}
"""Maps the words for a task to its advice. The first entry that matches wins."""


def advise_on_task(arguments: Iterable[str]) -> str:
    """Return the advice for words such as 'port-forward' or '--rate', or '' if they name no task."""
    words = set(re.split(r"[ =-]", " ".join(arguments)))
    words |= {word.removesuffix("s") for word in words}
    for keywords, advice in TASKS.items():
        if words.intersection(keywords.split()):
            return advice
    return ""
