"""Build what forwarding.py compares with: plain bridges, hand-written flows, and NAT with nftables.

All of them use the ovs-vswitchd that also has our bridge, so they share its ports and its load.
"""

from tests.support.lab.labs import Lab
from tests.support.traffic.tcp_path import PORT

ENDPOINT = """
ovs-vsctl --may-exist add-br {bridge} -- set bridge {bridge} datapath_type=netdev
ip netns add {name}
ip link add {name} mtu {mtu} up type veth peer name eth0 mtu {mtu} netns {name}
ip -n {name} link set eth0 up
ip -n {name} address add {address}/24 dev eth0
ip netns exec {name} ethtool -K eth0 tx off >/dev/null
ovs-vsctl add-port {bridge} {name} {vlan}
"""
"""The userspace datapath completes no checksums, so TX offload is off here as it is for our namespaces."""

ENDPOINTS = (
    ("plain", "plain-a", "hv1", "10.9.0.11", 1500, ""),
    ("plain", "plain-b", "hv1", "10.9.0.12", 1500, ""),
    ("plain", "far-a", "hv1", "10.8.0.11", 1450, ""),
    ("plain", "far-b", "hv2", "10.8.0.12", 1450, ""),
    ("plain-lan", "rack-a", "hv1", "10.7.0.11", 1450, "tag=102"),
    ("plain-lan", "rack-b", "hv2", "10.7.0.12", 1450, "tag=102"),
    ("by-hand", "filter-a", "hv1", "10.13.0.11", 1500, ""),
    ("by-hand", "filter-b", "hv1", "10.13.0.12", 1500, ""),
    ("by-hand", "route-a", "hv1", "10.14.0.11", 1500, ""),
    ("by-hand", "route-b", "hv1", "10.15.0.12", 1500, ""),
)

TUNNEL = """
ovs-vsctl add-port plain vxlan-plain -- set interface vxlan-plain type=vxlan options:key=9 \
    options:local_ip={near} options:remote_ip={far}
"""

ACL = """
ovs-ofctl add-flows by-hand - <<END
table=0,in_port={sender},arp actions=output:{receiver}
table=0,in_port={sender},ip actions=ct(zone={sender_zone},table=1)
table=1,in_port={sender},ip,ct_state=+new-inv actions=ct(commit,zone={sender_zone}),ct(zone={zone},table=2)
table=1,in_port={sender},ip,ct_state=+est-inv actions=ct(zone={zone},table=2)
table=2,in_port={sender},tcp,tp_dst={port},ct_state=+new-inv actions=ct(commit,zone={zone}),output:{receiver}
table=2,in_port={sender},ip,ct_state=+est-inv actions=output:{receiver}
END
"""
"""One direction of the ACL `web` in forwarding.yaml. Each port has its own conntrack zone, as in OVN."""

ROUTER = """
ip -n {name} link set eth0 address {mac}
ip -n {name} route add default via {prefix}.1
ip -n {name} neighbour add {prefix}.1 lladdr {gateway} dev eth0
ovs-ofctl add-flow by-hand \
    ip,dl_dst={gateway},nw_dst={prefix}.0/24,actions=dec_ttl,mod_dl_src:{gateway},mod_dl_dst:{mac},output:{name}
"""
"""The route to one endpoint, which knows the gateway's MAC address without ARP."""

MASQUERADE = """
ip netns add mask
for end in a:201 b:202; do
    name=${end%:*} tag=${end#*:}
    ip netns add mask-$name
    ip link add name mask-$name type veth peer name eth0 netns mask-$name
    ip link add name gate-$name type veth peer name to-$name netns mask
    ip -n mask link set to-$name up
    ip -n mask-$name link set eth0 up
    ip netns exec mask ethtool -K to-$name tx off >/dev/null
    ip netns exec mask-$name ethtool -K eth0 tx off >/dev/null
    for port in mask-$name gate-$name; do
        ip link set $port up
        ovs-vsctl add-port plain $port tag=$tag
    done
done
ip -n mask address add 10.11.0.1/24 dev to-a
ip -n mask address add 10.12.0.1/24 dev to-b
ip -n mask-a address add 10.11.0.11/24 dev eth0
ip -n mask-b address add 10.12.0.12/24 dev eth0
ip -n mask-a route add default via 10.11.0.1
ip netns exec mask sysctl -qw net.ipv4.ip_forward=1
ip netns exec mask iptables-nft -t nat -A POSTROUTING -o to-b -j MASQUERADE
"""
"""A namespace that routes between two VLANs of the plain bridge. The server has no route to the client."""

RELEASE = 'printf %s "$1" | vswitchctl apply - --yes'
"""Take the devices of the spare LAN from our bridges."""


def add_peers(lab: Lab) -> None:
    lines = lab.file.read_text().splitlines(keepends=True)
    lab.run("hv1", "sh", "-ec", RELEASE, "sh", "".join(line for line in lines if "spare" not in line))
    for bridge, name, host, address, mtu, vlan in ENDPOINTS:
        script = ENDPOINT.format(bridge=bridge, name=name, address=address, mtu=mtu, vlan=vlan)
        lab.run(host, "sh", "-ec", script)
    lab.run("hv1", "sh", "-ec", MASQUERADE)
    for host, near, far in (("hv1", "192.0.2.1", "192.0.2.2"), ("hv2", "192.0.2.2", "192.0.2.1")):
        lab.run(host, "sh", "-ec", TUNNEL.format(near=near, far=far))
        lab.run(host, "ovs-vsctl", "add-port", "plain-lan", "eno2")
    _write_flows(lab)


def _write_flows(lab: Lab) -> None:
    lab.run("hv1", "ovs-vsctl", "set-fail-mode", "by-hand", "secure")  # This deletes the flow `normal`.
    zones = {"filter-a": 60001, "filter-b": 60002}  # vswitchctl counts its zones from 1.
    for sender, receiver in (("filter-a", "filter-b"), ("filter-b", "filter-a")):
        ends = {"sender": sender, "receiver": receiver, "sender_zone": zones[sender], "zone": zones[receiver]}
        lab.run("hv1", "sh", "-ec", ACL.format(port=PORT, **ends))
    for name, prefix, mac in (
        ("route-a", "10.14.0", "02:00:00:00:00:0a"),
        ("route-b", "10.15.0", "02:00:00:00:00:0b"),
    ):
        lab.run(
            "hv1", "sh", "-ec", ROUTER.format(name=name, prefix=prefix, mac=mac, gateway="02:00:00:00:00:01")
        )
