"""Gives the hosts of the migration benchmark a usual setup of Open vSwitch, with learning bridges and VXLAN.

All tunnels lead to the third host, because learning bridges must not form a ring. A hand-written stateful ACL
lets a VM open connections and receive pings, and refuses connections to it.
"""

from scripts.bench.helpers.moving import PEER, Way
from tests.support.migration.guests import GuestLab

BRIDGE = "plain"
WAY = Way("plain", "52:54:00:aa:00:02", "plain", BRIDGE)
ADDRESSES = {"hv1": "192.0.2.1", "hv2": "192.0.2.2", PEER: "192.0.2.3"}

ACL = f"""
table=0,priority=0 actions=normal
table=0,priority=20,icmp actions=normal
table=0,priority=20,icmp6 actions=normal
table=0,priority=10,ip,dl_src={WAY.mac} actions=ct(table=1,zone=9)
table=0,priority=10,ip,dl_dst={WAY.mac} actions=ct(table=1,zone=9)
table=0,priority=10,ipv6,dl_src={WAY.mac} actions=ct(table=1,zone=9)
table=0,priority=10,ipv6,dl_dst={WAY.mac} actions=ct(table=1,zone=9)
table=1,priority=20,ct_state=+trk+est actions=normal
table=1,priority=10,ct_state=+trk+new,ip,dl_src={WAY.mac} actions=ct(commit,zone=9),normal
table=1,priority=10,ct_state=+trk+new,ipv6,dl_src={WAY.mac} actions=ct(commit,zone=9),normal
"""


NAMESPACE = f"""
ip netns add {WAY.peer}
ip link add plain-peer mtu 1400 type veth peer name eth0 mtu 1400 netns {WAY.peer}
ip link set plain-peer up
ip -n {WAY.peer} link set eth0 up
ip -n {WAY.peer} address add 10.1.0.3/24 dev eth0
ip -n {WAY.peer} address add fd00:1::3/64 dev eth0 nodad
ovs-vsctl add-port {BRIDGE} plain-peer
"""


def lay(lab: GuestLab) -> None:
    """Make the bridges, the tunnels and the namespace of the guest's peer."""
    for host, address in ADDRESSES.items():
        made = ["add-br", BRIDGE, "--", "set", "bridge", BRIDGE, "datapath_type=netdev"]
        for other, far in ADDRESSES.items():
            if (other == PEER) != (host == PEER):
                port = f"plain-{other}"
                ends = (f"options:local_ip={address}", f"options:remote_ip={far}")
                made += ["--", "add-port", BRIDGE, port]
                made += ["--", "set", "interface", port, "type=vxlan", *ends, "options:key=7"]
        lab.run(host, "ovs-vsctl", *made)
        if host != PEER:
            flows = lab.file.parent / f"{lab.name}.flows"
            flows.write_text(ACL)
            try:
                lab.run(host, "ovs-ofctl", "-O", "OpenFlow14", "replace-flows", BRIDGE, str(flows))
            finally:
                flows.unlink()
    lab.run(PEER, "sh", "-ec", NAMESPACE)
