"""A first file and its printed remedies give a network that works and harms no neighbour."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.commands import inside, run
from tests.support.daemon.stack import Stack
from tests.support.installed.sockets import accept, connect, listen
from tests.support.remedies import ANNOUNCE_GATEWAY, DELETE_GATEWAY, EXTERNAL_DHCP, corrected
from tests.support.scenarios.dhcp import answer, leased
from tests.support.scenarios.outsiders import outsider, reaches
from tests.support.scenarios.rented_server import FAR4, PROVIDER, provider
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until

INTERNET = "203.0.113.5"
ROUTER = f"""
ip link set lo up
ip address add {INTERNET} dev lo
sysctl -qw net.ipv4.ip_forward=1
"""
LAN = """
ip -n switch$0 link add sw0 up type bridge
ip -n switch$0 link set eth0 master sw0
ip netns exec switch$0 sysctl -qw net.bridge.bridge-nf-call-iptables=0 || true
for machine in router:1 pc$0:50; do
    name=${machine%:*}
    ip -n switch$0 link add $name up master sw0 type veth peer name lan$0 netns $name
    ip netns exec $name ethtool -K lan$0 tx off
    ip -n $name link set lan$0 up
    ip -n $name address add 192.168.$0.${machine#*:}/24 dev lan$0
done
ip -n pc$0 route add default via 192.168.$0.1
"""


@pytest.fixture
def office(stack: Stack, tmp_path: Path) -> Iterator[None]:
    """Two LANs behind to-lan1 and to-lan2, each with a PC. Their router leases addresses in the first."""
    with ExitStack() as cleanup:
        for name in ("router", "pc1", "pc2"):
            run("ip", "netns", "add", name)
            cleanup.callback(run, "ip", "netns", "delete", name)
        inside("sh", "-ec", ROUTER, namespace="router")
        for number in "12":
            cleanup.enter_context(outsider(f"switch{number}", f"to-lan{number}", "192.0.2.1/32"))
            run("sh", "-ec", LAN, number)
            until_pinged(f"pc{number}", INTERNET, "the LAN works")
        options = "-k -C /dev/null --port=0 --pid-file= --user=root --no-ping --interface=lan1"
        leases = ("--dhcp-range=192.168.1.60,192.168.1.60", f"--dhcp-leasefile={tmp_path}/leases")
        command = ["ip", "netns", "exec", "router", "dnsmasq", *options.split(), *leases]
        cleanup.callback(cleanup.enter_context(subprocess.Popen(command)).terminate)
        cleanup.callback(stack.call, "destroy", "first", "--yes")
        yield


def apply(stack: Stack, file: Path) -> None:
    """Apply a file without consent to any harm."""
    done = stack.call("apply", str(file), "--yes")
    assert done.returncode == 0, done.stdout + done.stderr


def connects(client: str, server: str, address: str, port: int = 80, timeout: float = 60) -> bool:
    with listen(Path("/run/netns", server), address, port) as listener:
        try:
            with connect(Path("/run/netns", client), address, port, timeout), closing(accept(listener)):
                return True
        except TimeoutError:
            return False


def use_lease(namespace: str, directory: Path) -> dict[str, str]:
    """Configure an endpoint with nothing but what DHCP tells it, as a VM does."""
    (directory / namespace).mkdir()
    lease = leased(namespace, directory / namespace)
    run("ip", "-n", namespace, "address", "replace", f"{lease['ip']}/24", "dev", "eth0")
    run("ip", "-n", namespace, "route", "replace", "default", "via", lease["router"])
    return lease


def assert_lans_are_unharmed() -> None:
    for number in "12":
        run("ip", "-n", f"pc{number}", "neighbour", "flush", "all")
        assert connects(f"pc{number}", "router", INTERNET)
        mac = inside("cat", f"/sys/class/net/lan{number}/address", namespace="router").strip()
        assert mac in run("ip", "-n", f"pc{number}", "neighbour", "show", f"192.168.{number}.1")


def test_a_home_server_joins_the_lan_of_its_router(stack: Stack, tmp_path: Path, office: None) -> None:
    apply(stack, corrected("home.yaml", tmp_path, DELETE_GATEWAY, EXTERNAL_DHCP))
    assert use_lease("app", tmp_path)["ip"] == "192.168.1.60"
    assert connects("app", "router", INTERNET)
    assert not connects("app", "router", INTERNET, 25, timeout=2)
    assert connects("pc1", "app", "192.168.1.60")
    assert_lans_are_unharmed()


def test_a_site_with_vlans_leaves_both_gateways_to_its_router(
    stack: Stack, tmp_path: Path, office: None
) -> None:
    apply(stack, corrected("vlans.yaml", tmp_path, ANNOUNCE_GATEWAY))
    app, database = use_lease("app", tmp_path), use_lease("db1", tmp_path)
    assert connects("app", "db1", database["ip"])
    assert connects("db1", "router", INTERNET)
    assert app["ip"] in answer("app", "app.lan.internal", app["dns"])
    assert_lans_are_unharmed()
    run("ip", "-n", "pc1", "link", "set", "lan1", "name", "eth0")
    (tmp_path / "pc1").mkdir()
    assert leased("pc1", tmp_path / "pc1")["serverid"] == "192.168.1.1"


def test_a_rented_server_reaches_the_internet_but_its_database_does_not(stack: Stack, tmp_path: Path) -> None:
    with provider(), ExitStack() as cleanup:
        cleanup.callback(stack.call, "destroy", "first", "--yes")
        apply(stack, corrected("rented.yaml", tmp_path))
        assert connects("app", PROVIDER, FAR4)
        assert connects("app", "db1", "10.2.0.9")
        assert not connects("db1", PROVIDER, FAR4, timeout=2)
        until(lambda: "10.2.0.9" in answer("db1", "db1.db.internal", "10.2.0.1"), "local names resolve")
        assert "REFUSED" in answer("db1", "secret.example", "10.2.0.1")
        run("ping", "-c", "1", "-w", "30", FAR4)


@pytest.mark.ci
def test_the_namespace_of_a_lab_routes_but_forges_nothing_else(stack: Stack, tmp_path: Path) -> None:
    apply(stack, corrected("routing-lab.yaml", tmp_path))
    inside("sysctl", "-qw", "net.ipv4.ip_forward=1", namespace="r1")
    assert connects("app", "db1", "10.2.0.9")
    inside("sh", "-ec", "ip link set lo up; ip address add 10.9.0.1 dev lo", namespace="r1")
    assert not reaches("app", "10.9.0.1", patience=2)
