"""Build the cases of tests/support/scenarios/packet_paths.py in OVN. See ovn-nbctl(8) and ovn-nb(5).

Ports have port security, as ours do. A NAT router has a distributed gateway port, as in site_ovn.py, and a
port forward is a load balancer with one backend.
"""

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from scripts.bench.peers.ovn import BRIDGE, Ovn
from tests.support.commands import run
from tests.support.scenarios.packet_paths import Case
from tests.support.switch.datapath_work import Datapath
from tests.support.traffic.tcp_path import PORT

Command = Sequence[str]

NAMESPACE = """
ip link add {name} up type veth peer name eth0 address {mac} netns {name}
ip -n {name} link set eth0 up
ip -n {name} address add {address}/24 dev eth0
ip -n {name} route add default via {prefix}.1
ip netns exec {name} ethtool -K eth0 tx off
"""

ACLS = {
    "web": (
        ("to-lport", "2", f"outport == @web && tcp.dst == {PORT}", "allow-related"),
        ("to-lport", "1", "outport == @web && ip", "drop"),
        ("from-lport", "1", "inport == @web && ip", "allow-related"),
    ),
    "stateless": (
        ("to-lport", "2", "outport == @stateless && tcp", "allow-stateless"),
        ("to-lport", "1", "outport == @stateless && ip", "drop"),
        ("from-lport", "2", "inport == @stateless && tcp", "allow-stateless"),
        ("from-lport", "1", "inport == @stateless && ip", "drop"),
    ),
}


@contextmanager
def running_ovn(cases: Sequence[Case], datapath: str) -> Iterator[Datapath]:
    """Run OVN with the cases on a datapath of this type, until the end of the block."""
    with ExitStack() as stack:
        ovn = Ovn(Path(stack.enter_context(tempfile.TemporaryDirectory())))
        stack.callback(_delete_datapaths)
        stack.callback(ovn.stop)
        ovn.start()
        (control,) = Path(ovn.environment["OVS_RUNDIR"]).glob("ovs-vswitchd.*.ctl")
        appctl = partial(ovn.run, "ovs-appctl", "-t", str(control))
        ovn.vsctl(
            ("set", "Open_vSwitch", ".", f"external_ids:ovn-bridge-datapath-type={datapath}"),
            ("set", "Bridge", BRIDGE, f"datapath_type={datapath}"),
        )
        chassis = ovn.run("ovs-vsctl", "get", "Open_vSwitch", ".", "external_ids:system-id").strip('"\n')
        for case in cases:
            for side, name in enumerate(case.names):
                run("ip", "netns", "add", name)
                stack.callback(run, "ip", "netns", "delete", name)
                values = {"address": case.addresses[side], "prefix": case.prefixes[side]}
                run("sh", "-ec", NAMESPACE.format(name=name, mac=_mac(case, side), **values))
                stack.callback(run, "ip", "link", "delete", name)
            ovn.nbctl(*_switches(case), *_router(case, chassis), wait=False)
        for group, rules in ACLS.items():
            members = [name for case in cases if case.acl == group for name in case.filtered]
            additions = [("--type=port-group", "acl-add", group, *rule) for rule in rules]
            ovn.nbctl(("pg-add", group, *members), *additions, wait=False)
        ovn.plug(name for case in cases for name in case.names)
        ovn.nbctl(("sync",))
        yield Datapath(appctl)


def _delete_datapaths() -> None:
    """Delete the kernel's datapath and the TAP devices of the userspace one, which outlive ovs-vswitchd."""
    if Path("/sys/class/net/ovs-system").exists():
        run("ovs-dpctl", "del-dp", "ovs-system")
    for device in ("ovs-netdev", BRIDGE):
        if Path("/sys/class/net", device).exists():
            run("ip", "link", "delete", device)


def _mac(case: Case, side: int, router: bool = False) -> str:
    return f"02:00:00:{router:02x}:{case.number:02x}:{side:02x}"


def _switches(case: Case) -> Iterator[Command]:
    for side, name in enumerate(case.names):
        switch = f"switch-{name if case.routed else case.number}"
        addresses = f"{_mac(case, side)} {case.addresses[side]}"
        yield "--may-exist", "ls-add", switch
        yield "lsp-add", switch, name
        yield "lsp-set-addresses", name, addresses
        yield "lsp-set-port-security", name, addresses


def _router(case: Case, chassis: str) -> Iterator[Command]:
    if not case.routed:
        return
    router = f"router{case.number}"
    yield "lr-add", router
    for side, name in enumerate(case.names):
        yield "lrp-add", router, f"to-{name}", _mac(case, side, router=True), f"{case.prefixes[side]}.1/24"
        yield "lsp-add", f"switch-{name}", f"from-{name}"
        yield "lsp-set-type", f"from-{name}", "router"
        yield "lsp-set-addresses", f"from-{name}", "router"
        yield "lsp-set-options", f"from-{name}", f"router-port=to-{name}"
    if case.nat:
        yield "lrp-set-gateway-chassis", f"to-{case.names[1]}", chassis
        yield "lr-route-add", router, "0.0.0.0/0", case.addresses[1]
    if case.nat == "floating":
        yield "lr-nat-add", router, "dnat_and_snat", case.nat_address, case.addresses[0]
    elif case.nat:
        yield "lr-nat-add", router, "snat", case.nat_address, f"{case.prefixes[0]}.0/24"
    if case.nat == "forward":
        yield "lb-add", router, f"{case.nat_address}:{PORT}", f"{case.addresses[0]}:{PORT}", "tcp"
        yield "lr-lb-add", router, router
