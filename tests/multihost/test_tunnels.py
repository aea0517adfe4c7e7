"""Tunnels between hosts: a daemon and an Open vSwitch of its own in each of three network namespaces."""

import json
import signal
import subprocess
from collections import Counter
from contextlib import ExitStack
from ipaddress import ip_interface
from itertools import permutations
from pathlib import Path

import pytest

from tests.support.commands import inside
from tests.support.lab.segment import Host
from tests.support.lab.tunnels import apply, topology
from tests.support.traffic import frames
from tests.support.traffic.pings import unanswered
from tests.support.waiting import until
from vswitchctl.model.document.device_names import underlay_bridge


@pytest.fixture(
    scope="module",
    params=[
        ("192.0.2.{}/24", "vxlan", False, 1450),
        ("2001:db8::{}/64", "geneve", False, 1430),
        ("192.0.2.{}/24", "geneve", True, 1450),
    ],
    ids=["mesh", "mesh over IPv6", "leaves and a spine"],
)
def mtu(
    request: pytest.FixtureRequest, hosts: dict[str, Host], tmp_path_factory: pytest.TempPathFactory
) -> int:
    """Of the endpoints, which tunnels join over both families, one after the other."""
    underlay, encapsulation, spine, left = request.param
    file = tmp_path_factory.mktemp("net") / "net.yaml"
    file.write_text(json.dumps(topology(underlay, encapsulation, spine)))
    apply(hosts, file)
    return int(left)


def test_endpoints_of_all_hosts_reach_each_other(mtu: int) -> None:
    for here, there in permutations("123", 2):
        inside("ping", "-c1", "-W30", f"10.1.0.{there}", namespace=f"web{here}")
        inside("ping", "-c1", "-W30", f"fd00:1::{there}", namespace=f"web{here}")


def test_packets_as_large_as_the_mtu_pass_and_no_larger_ones(mtu: int) -> None:
    """Headers of IPv4 and ICMP are 28 octets."""
    inside("ping", "-c1", "-W30", "-M", "do", "-s", str(mtu - 28), "10.1.0.3", namespace="web1")
    said = inside("ping", "-c1", "-M", "do", "-s", str(mtu - 27), "10.1.0.3", namespace="web1", check=False)
    assert "+1 errors" in said


@pytest.mark.parametrize(
    ("arguments", "count"), [(("-n", "2M"), "sum_received"), (("-u", "-b", "2M", "-n", "200K"), "sum")]
)
def test_tcp_and_udp_pass(mtu: int, arguments: tuple[str, ...], count: str) -> None:
    command = ["ip", "netns", "exec", "web2", "iperf3", "-s", "-1", "--forceflush"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None
        assert any("listening" in line for line in server.stdout)
        said = json.loads(inside("iperf3", "--json", "-c", "10.1.0.2", *arguments, namespace="web1"))["end"][
            count
        ]
    assert said["bytes"] >= 200_000  # of TCP the receiver stops counting when the sender is done
    assert said.get("lost_packets", 0) == 0


@pytest.mark.alone
def test_no_incoming_packet_is_lost_while_devices_come_and_go(mtu: int) -> None:
    """As the TAPs of other VMs do. ovs-vswitchd copies the kernel's routes again for each."""
    inside("ping", "-c1", "-W30", "10.1.0.1", namespace="web2")
    before, count = echo_requests("web1"), 2000
    pair = "ip link add passing0 up type veth peer name passing1; ip link delete passing0"
    command = ["ip", "netns", "exec", "web2", "ping", "-q", "-i0.002", f"-c{count}", "-W1", "10.1.0.1"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as ping:
        while ping.poll() is None:
            inside("sh", "-ec", pair, namespace="hv1")
    until(lambda: echo_requests("web1") - before == count, "all have arrived")


def echo_requests(namespace: str) -> int:
    """How many it has received."""
    return int(
        json.loads(inside("nstat", "-jsaz", "IcmpInEchos", namespace=namespace))["kernel"]["IcmpInEchos"]
    )


def test_the_underlay_bridge_has_no_route_in_the_kernel(hosts: dict[str, Host], mtu: int) -> None:
    """Not even a local one, which earlier releases left there."""
    assert [copied_routes(host) for host in hosts.values()] == [[]] * len(hosts)
    host = hosts["hv1"]
    bridge = underlay_bridge("eth1")
    address = inside("ip", "-brief", "address", "show", "dev", bridge, namespace="hv1").split()[2]
    host.kill_daemon()
    inside("ip", "address", "flush", "dev", bridge, namespace="hv1")
    flags = ("noprefixroute", "nodad") if ":" in address else ("noprefixroute",)
    inside("ip", "address", "add", address, "dev", bridge, *flags, namespace="hv1")
    until(
        lambda: bridge in inside("ip", "route", "show", "table", "all", namespace="hv1"),
        "it has a local route",
    )
    host.cli("up")
    until(lambda: host.in_sync("net") and not copied_routes(host), "ovs-vswitchd has no copy of it")
    inside("ping", "-c1", "-W30", address.partition("/")[0], namespace="hv2")
    inside("ping", "-c1", "-W30", "10.1.0.1", namespace="web2")


def copied_routes(host: Host) -> list[str]:
    """Routes out of its underlay bridge that ovs-vswitchd has from the kernel."""
    routes = inside(
        "ovs-appctl", "-t", str(host.vswitchd()), "ovs/route/show", namespace=host.name
    ).splitlines()
    assert any(route.startswith("User: ") and " dev underlay" in route for route in routes)
    return [route for route in routes if route.startswith("Cached: ") and " dev underlay" in route]


def test_a_routing_rule_for_the_tunnel_address_changes_nothing(hosts: dict[str, Host], mtu: int) -> None:
    """Open vSwitch follows such a rule since release 3.7. One for all sources is what a VPN adds."""
    bridge = underlay_bridge("eth1")
    address = ip_interface(
        inside("ip", "-brief", "address", "show", "dev", bridge, namespace="hv1").split()[2]
    )
    ip = "ip", f"-{address.version}"
    inside(*ip, "route", "add", str(address.network), "dev", "eth1", "table", "100", namespace="hv1")
    try:
        for source in (str(address.ip), "all"):
            inside(*ip, "rule", "add", "from", source, "lookup", "100", namespace="hv1")
            try:
                for command in (
                    "version",
                    "revalidator/purge",
                ):  # Let it read the rule, and forget its paths.
                    inside("ovs-appctl", "-t", str(hosts["hv1"].vswitchd()), command, namespace="hv1")
                inside("ping", "-c3", "-i0.2", "-w10", "10.1.0.2", namespace="web1")
            finally:
                inside(*ip, "rule", "delete", "from", source, "lookup", "100", namespace="hv1")
    finally:
        inside(*ip, "route", "flush", "table", "100", namespace="hv1")


def test_a_broadcast_arrives_once_everywhere(mtu: int) -> None:
    ears = {name: frames.packet_socket(name, "eth0") for name in ("web1", "web2", "web3")}
    mouth = ears.pop("web1")
    with ExitStack() as stack:
        for sock in (mouth, *ears.values()):
            stack.enter_context(sock)
        own = mouth.getsockname()[4].hex(":")
        sent = [
            frames.ethernet(own, frames.BROADCAST, frames.EXPERIMENT, bytes([number]) * 50)
            for number in range(20)
        ]
        for frame in sent:
            mouth.send(frame)
        for name, sock in ears.items():
            heard = Counter[bytes]()
            while sent[-1] not in heard:
                heard[sock.recv(2000)] += 1
            assert [heard[frame] for frame in sent] == [1] * len(sent), name


def facts(host: str) -> str:
    """Addresses and routes as ip(8) shows them, of the device towards the others."""
    addresses = inside("ip", "-brief", "address", "show", "dev", "eth1", "scope", "global", namespace=host)
    return addresses + inside("ip", "route", namespace=host)


def test_the_hosts_own_network_notices_nothing(hosts: dict[str, Host], tmp_path: Path) -> None:
    """It goes on using the device that tunnels use, 100 packets a second, while they come and go."""
    file = tmp_path / "net.yaml"
    file.write_text(json.dumps(topology("192.0.2.{}/24", "vxlan")))
    hosts["hv1"].call("destroy", "net", "--yes")
    before = facts("hv1")
    command = ["ip", "netns", "exec", "hv1", "ping", "-i", "0.01", "-W", "5", "192.0.2.2"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as ping:
        try:
            apply(hosts, file)
            assert facts("hv1") == before
            hosts["hv1"].cli("destroy", "net", "--yes")
            inside("ping", "-c1", "-W30", "192.0.2.2", namespace="hv1")
        finally:
            ping.send_signal(signal.SIGINT)
            said, _ = ping.communicate()
    assert facts("hv1") == before
    assert not unanswered(said) and "duplicates" not in said, said.splitlines()[-3:]


def test_topologies_share_the_device(hosts: dict[str, Host], tmp_path: Path) -> None:
    """The first one by name owns it; it stays when that one goes."""
    for name, port in (("net", 4789), ("also", 4790)):
        said = json.dumps(topology("192.0.2.{}/24", "vxlan") | {"name": name})
        said = said.replace('"vxlan"', f'"vxlan", "port": {port}')
        file = tmp_path / f"{name}.yaml"
        file.write_text(said.replace("web", name).replace("br-", f"{name}-"))
        apply(hosts, file, name)
    inside("ping", "-c1", "-W30", "10.1.0.3", namespace="also1")
    hosts["hv1"].cli("destroy", "also", "--yes")
    until(lambda: all(host.in_sync("net") for host in hosts.values()), "the other one stays")
    inside("ping", "-c1", "-W30", "10.1.0.3", namespace="net1")
    hosts["hv1"].cli("destroy", "net", "--yes")


def test_the_device_is_given_what_it_lacks_and_gives_it_back(hosts: dict[str, Host], tmp_path: Path) -> None:
    inside("ip", "address", "delete", "192.0.2.2/24", "dev", "eth1", namespace="hv2")
    inside("ip", "link", "set", "eth1", "down", namespace="hv2")
    try:
        file = tmp_path / "net.yaml"
        file.write_text(json.dumps(topology("192.0.2.{}/24", "vxlan")))
        apply(hosts, file)
        inside("ping", "-c1", "-W30", "10.1.0.2", namespace="web1")
        hosts["hv1"].cli("destroy", "net", "--yes")
        until(lambda: "192.0.2.2" not in facts("hv2"), "it is taken back")
    finally:
        inside("ip", "address", "replace", "192.0.2.2/24", "dev", "eth1", namespace="hv2")


def test_tunnels_are_put_right(hosts: dict[str, Host], tmp_path: Path) -> None:
    file, host = tmp_path / "net.yaml", hosts["hv1"]
    file.write_text(json.dumps(topology("192.0.2.{}/24", "vxlan")))
    apply(hosts, file)
    (bridge,) = (name for name in host.vsctl("list-br").split() if name.startswith("underlay"))

    def works() -> bool:
        return "1 received" in inside("ping", "-c1", "-W1", "10.1.0.2", namespace="web1", check=False)

    for damage in (
        ["ip", "address", "flush", "dev", bridge],
        ["ip", "link", "set", "eth1", "down"],
        ["ip", "link", "set", "eth1", "address", "02:00:00:00:00:77"],
        ["ovs-appctl", "-t", str(host.vswitchd()), "exit", "--cleanup"],
    ):
        inside(*damage, namespace="hv1")
        if damage[0] == "ovs-appctl":
            host.cli("up")
        until(lambda: works() and host.in_sync("net"), f"healed after {damage}")
