"""A hypervisor on a LAN with a router, whose guest asks for its address."""

import re

from tests.support.vms.console import Console

LAN = """
ip netns add lan
ip link add nic0 up type veth peer name eth0 netns lan
ip -n lan link set eth0 up
ip -n lan address add 192.0.2.1/24 dev eth0
ip netns exec lan ethtool -K eth0 tx off
ip address add 192.0.2.20/24 dev nic0
ip route add default via 192.0.2.1
"""


def request_lease(vm: Console) -> str:
    _, output = vm.run(
        "ip address flush eth0; ip link set eth0 up; udhcpc -i eth0 -n -q -t 60 -T 1 -s /lease"
    )
    (address,) = re.findall(r"lease of ([\d.]+) obtained", output)
    return str(address)
