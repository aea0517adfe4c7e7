"""No frame from a port with a meter makes ovs-vswitchd hang on the kernel datapath.

The kernel cannot change ARP, ND and ICMP headers, so ovs-vswitchd executes the actions for such a packet
itself. It postpones each meter until the next action that needs the kernel, and before 3.3.6 and 3.5.2 it
loops for ever if that action is in another list (dpif_execute_helper_cb in lib/dpif.c). The translation into
datapath actions is the same on both datapaths, so simulated ports show which frames would do that.
"""

import itertools
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing

import pytest

from tests.support.simulation.compiled import allocated, compiled_with_ports
from tests.support.switch.instances import Ovs
from tests.support.switch.simulated_switches import Control
from tests.support.traffic.frames import BROADCAST, arp, icmpv6, ipv4, neighbour
from vswitchctl.compiler.compile import with_placeholder_ofports
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.model.state.resources import DesiredState, Facts, PortKey
from vswitchctl.topology.load import load_text

TOPOLOGY = """\
name: metered
hosts: {hv1: {}, hv2: {}}
networks:
  lan:
    vlan: 10
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    gateway: [10.1.0.1, "fd00:1::1"]
    storm: {broadcast: 100pps, multicast: 100pps, unknown_unicast: 100pps}
    dhcp: true
  small: {subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"], mtu: 1400}
routers:
  edge: {networks: [lan, small], routes: [{to: 10.9.0.0/16, via: 10.1.0.9}]}
nodes:
  br-a: {kind: bridge, host: hv1}
  br-b: {kind: bridge, host: hv1}
  br-c: {kind: bridge, host: hv1}
  rack: {kind: uplink, bridge: UPLINK_BRIDGE, interface: eth1, trunk: {lan: 10, small: 20}}
  br-d: {kind: bridge, host: hv2}
  rack2: {kind: uplink, bridge: br-d, interface: eth1, trunk: {lan: 10, small: 20}}
  pair:
    kind: namespace
    bridge: br-a
    interfaces:
      eth0:
        network: lan
        mac: "02:00:00:00:00:11"
        ip: [10.1.0.11/24, "fd00:1::11/64"]
        allowed: [{ip: 10.1.0.9}, {ip: 10.1.0.96/28}, {ip: "fd00:1::99"}]
        qos: capped
  stopped: {kind: namespace, bridge: br-b, interfaces: {eth0: {network: lan, ip: 10.1.0.14/24, qos: capped}}}
  loose:
    kind: namespace
    bridge: br-a
    interfaces: {eth0: {network: lan, port_security: false, qos: capped}}
  guarded:
    kind: namespace
    bridge: br-b
    interfaces: {eth0: {network: lan, ip: 10.1.0.12/24, qos: capped, acls: all}}
  far: {kind: namespace, bridge: br-c, interfaces: {eth0: {network: lan, ip: 10.1.0.13/24, qos: capped}}}
  other: {kind: namespace, bridge: br-c, interfaces: {eth0: {network: small, ip: 10.2.0.11/24, qos: capped}}}
links: [{ends: [br-a, br-b]}, {ends: [br-b, br-c]}]
qos: {capped: {max_rate: 10Mbit, max_pps: 1kpps}}
acls:
  all: [{direction: in, action: allow}, {direction: out, action: allow}]
"""
HOST = Facts(host="hv1")
GUEST = "02:00:00:00:00:11"
STRANGER = "02:00:00:00:00:66"
VLAN_10 = bytes.fromhex("8100000a")
GATEWAY_MAC = re.compile(r"arp_tpa=10\.1\.0\.1,arp_op=1 .*set_field:(\S{17})->arp_sha")
CONTAINER = r"(?:clone|check_pkt_len|sample|gt|le|actions)\("
ACTION = r"\w+\([^()]*(?:\([^()]*\)[^()]*)*\)|\w+"
NEEDS_KERNEL = re.compile(r"\d+$|ct\(|recirc\(|userspace\(")


def frames(gateway: str) -> Iterator[bytes]:
    """Yield the messages that the switch may rewrite, with honest and with forged addresses."""
    for source, target in itertools.product((GUEST, STRANGER, gateway), (BROADCAST, gateway, GUEST)):
        for own, wanted in itertools.product((1, 9, 11, 99), (1, 13, 50)):
            for op, claimed in itertools.product((1, 2), {source, GUEST}):
                yield arp(source, op=op, sha=claimed, spa=f"10.1.0.{own}", tpa=f"10.1.0.{wanted}", dst=target)
            ends = (source, target, f"fd00:1::{own}", f"fd00:1::{wanted}")
            yield icmpv6(*ends, 135, neighbour(f"fd00:1::{wanted}", (1, source)))
            yield icmpv6(*ends, 136, neighbour(f"fd00:1::{own}", (2, source)))
        # A standby host of the gateway asks from a link-local address, on behalf of the gateway's.
        asked = arp(source, op=1, sha=source, spa="169.254.255.7", tpa="10.1.0.50", dst=target)
        yield asked[:32] + bytes.fromhex("00000a010001") + asked[38:]
        for network in (1, 2):
            yield ipv4(source, target, "10.1.0.11", f"10.{network}.0.1", 1, b"\x08\0\xf7\xff" + bytes(4))
            yield icmpv6(source, target, "fd00:1::11", f"fd00:{network}::1", 128, bytes(4))
        yield icmpv6(source, target, "fd00:1::11", "ff02::2", 133, bytes(4))


def flatten(actions: str) -> Iterator[tuple[tuple[int, ...], str]]:
    """Yield each datapath action with the positions of the brackets around it."""
    opened: list[int] = []
    for part in re.finditer(rf"{CONTAINER}|{ACTION}|\)", actions):
        if part[0].endswith("("):
            opened.append(part.start())
        elif part[0] == ")":
            opened.pop()
        else:
            yield tuple(opened), part[0]


def hangs(actions: str) -> bool:
    """Tell whether the action that ends the wait of a meter is in a list that the meter is not in."""
    meter = None
    for brackets, action in flatten(actions):
        if action.startswith("meter(") and meter is None:
            meter = brackets
        elif NEEDS_KERNEL.match(action) and meter is not None:
            if brackets != meter[: len(brackets)]:
                return True
            meter = None
    return False


def build(ovs: Ovs, desired: DesiredState) -> Mapping[PortKey, int]:
    """Create the bridges with their flows and meters, and return the numbers of their ports."""
    ofports = with_placeholder_ofports(desired, HOST).ofports
    words = []
    for bridge in desired.flows:
        words += ["--", "add-br", bridge, "--", "set", "bridge", bridge, "fail_mode=secure"]
    for (bridge, name), port in desired.ovs.ports.items():
        kind = ["type=patch", f"options:peer={port.peer}"] if port.peer else ["type=dummy"]
        words += ["--", "add-port", bridge, name]
        words += ["--", "set", "interface", name, *kind, f"ofport_request={ofports[bridge, name]}"]
    ovs.vsctl(*words)
    with closing(OpenFlowDriver(ovs.rundir)) as driver:
        driver.connect(list(desired.flows))
        for bridge, flows in desired.flows.items():
            assert driver.apply_meters(bridge, desired.meters[bridge], (), ()) == {}
            assert driver.apply(bridge, dict(flows.items()), ()) == []
    return ofports


def test_the_check_knows_the_actions_that_hang() -> None:
    assert hangs("meter(1),clone(set(eth(dst=03:76:00:00:00:01)),4)")
    assert hangs("clone(meter(1)),clone(meter(2),4)")
    assert not hangs("meter(1),3,clone(meter(2),4),clone(meter(3),5)")


@pytest.mark.parametrize("uplink_bridge", ["br-a", "br-c"])
def test_no_rewritten_packet_has_a_copy_behind_a_meter(
    make_ovs: Callable[..., Ovs], uplink_bridge: str
) -> None:
    ovs = make_ovs(dummy=True)
    topology = load_text(TOPOLOGY.replace("UPLINK_BRIDGE", uplink_bridge)).require()
    desired = compiled_with_ports(allocated(topology), HOST)
    ofports = build(ovs, desired)
    gateway = GATEWAY_MAC.search(ovs.ofctl("dump-flows", "br-a"))[1]
    # The flows of a VM that stops outlast its port, so its meters are followed by no output.
    (stopped,) = (key for key, port in desired.ovs.ports.items() if "stopped" in port.owner.entity)
    ovs.vsctl("del-port", *stopped)

    rewritten = {}
    with closing(Control(ovs.rundir)) as control:
        for key, frame in itertools.product(sorted(ofports.keys() - {stopped}), frames(gateway)):
            port = desired.ovs.ports[key]
            is_tagged = port.peer or "rack" in port.owner.entity
            sent = frame[:12] + VLAN_10 + frame[12:] if is_tagged else frame
            trace = control("ofproto/trace", key[0], f"in_port={ofports[key]}", sent.hex())
            for actions in re.findall(r"^Datapath actions: (.*)\n.*slow path", trace, re.M):
                rewritten[actions] = trace.partition("\n")[0]

    assert any("meter(" in actions for actions in rewritten)
    assert any("clone(" in actions for actions in rewritten)
    assert [f"{flow}: {actions}" for actions, flow in rewritten.items() if hangs(actions)] == []
