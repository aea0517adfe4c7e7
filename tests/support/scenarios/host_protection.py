"""Endpoints that try to reach their host's IP stack. The tests of both datapaths use this scenario."""

from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.traffic import frames
from tests.support.traffic.host_stack import frames_for_the_host, listening, macs_of
from tests.support.traffic.pings import until_pinged

TOPOLOGY = """
name: guarded
tenants: {red: {}, blue: {}}
networks:
  red: {tenant: red, subnets: [10.1.0.0/24]}
  blue: {tenant: blue, subnets: [10.2.0.0/24]}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  lbr: {kind: linux-bridge, network: red}
  red1:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: red, ip: 10.1.0.1/24, mac: "02:00:00:00:01:01"}}
  red2:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: red, ip: 10.1.0.2/24, mac: "02:00:00:00:01:02"}}
  blue1: {kind: namespace, tenant: blue, interfaces: {eth0: {network: blue, ip: 10.2.0.1/24}}}
links:
  - {ends: ["red1:eth0", br-a]}
  - {ends: [br-a, br-b], kind: veth}
  - {ends: [br-b, lbr]}
  - {ends: ["red2:eth0", lbr]}
  - {ends: ["blue1:eth0", br-a]}
"""

ON_SWITCH = frames.Host("red1", "02:00:00:00:01:01", "10.1.0.1", "fe80::ff:fe00:101")
ON_LINUX_BRIDGE = frames.Host("red2", "02:00:00:00:01:02", "10.1.0.2", "fe80::ff:fe00:102")


def apply_topology(stack: Stack, directory: Path, text: str = TOPOLOGY) -> None:
    file = directory / "guarded.yaml"
    file.write_text(text)
    stack.apply(file)
    until_pinged("red1", ON_LINUX_BRIDGE.ip, "the endpoints reach each other")


def reaching_the_host(*, switch_forwards: bool = True) -> set[str]:
    """Let both endpoints send to every MAC address of the host, and return what the host's IP stack received.

    A veth pair delivers a frame before the call that sent it returns. A frame that passes the switch has
    arrived when a later ping on the same path has been answered.
    """
    host_macs, received = macs_of(run("ip", "-j", "link")), set()
    with listening() as received_from:
        for sender, receiver in ((ON_SWITCH, ON_LINUX_BRIDGE), (ON_LINUX_BRIDGE, ON_SWITCH)):
            with frames.packet_socket(sender.namespace, "eth0") as sock:
                for frame in frames_for_the_host(sender, host_macs):
                    sock.send(frame)
            if switch_forwards:
                until_pinged(sender.namespace, receiver.ip, "the switch has handled the frames")
            received |= received_from(sender.mac)
    return received


def filtered_devices() -> set[str]:
    """Return the devices that have a clsact qdisc."""
    return {line.split()[4] for line in run("tc", "qdisc", "show").splitlines() if "qdisc clsact" in line}


def delete_filters() -> None:
    """Make the devices look as an earlier release left them."""
    for device in filtered_devices():
        run("tc", "qdisc", "del", "dev", device, "clsact")
