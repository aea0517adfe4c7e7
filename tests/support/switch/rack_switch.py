"""A physical switch, played by a second Open vSwitch in a namespace, with wires to devices of this host."""

import contextlib
from collections.abc import Iterator, Sequence

from tests.support.commands import run
from tests.support.switch.instances import Ovs, host_namespace, open_vswitch

OUTSIDE = "10.9.0.254"
"""The address of the switch itself, in the network of its untagged ports."""


@contextlib.contextmanager
def rack_switch(devices: Sequence[str], *bond: str) -> Iterator[Ovs]:
    """A switch with a wire to each device: 'wan0' here is port 'p-wan0' there.

    bond: settings with which its ports are one bond; without any they are ports that learn.
    """
    with host_namespace() as rack:
        # Its kernel sees frames of all ports, too, and would answer for the address by each.
        rack.run("sysctl", "-qw", "net.ipv4.conf.all.arp_ignore=1")
        ports = [f"p-{device}" for device in devices]
        try:
            for device, port in zip(devices, ports, strict=True):
                run("ip", "link", "add", device, "type", "veth", "peer", "name", port, "netns", rack.name)
                run("ip", "link", "set", device, "up")
                rack.run("ip", "link", "set", port, "up")
            with open_vswitch(rack) as switch:
                switch.vsctl("add-br", "rack", "--", "set", "bridge", "rack", "datapath_type=netdev")
                if bond:
                    switch.vsctl("add-bond", "rack", "lag", *ports, *bond)
                else:
                    for port in ports:
                        switch.vsctl("add-port", "rack", port)
                rack.run("ip", "address", "add", f"{OUTSIDE}/24", "dev", "rack")
                rack.run("ip", "link", "set", "rack", "up")
                yield switch
        finally:
            for device in devices:
                run("ip", "link", "del", device, check=False)
