"""Users without any privilege run labs with `vswitchctl sandbox` and with the Python client."""

import json
import re
import socket
import struct
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from pyroute2.netlink import NLM_F_ACK, NLM_F_REQUEST, NLMSG_NOOP

from tests.support import documents
from tests.support.ordinary_users import User
from tests.support.waiting import until
from vswitchctl.drivers.netlink import channel

pytestmark = pytest.mark.userspace_only

ROUTED = """
name: shop
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: true}
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
routers:
  edge: {networks: [web, db]}
nodes:
  br0: {kind: bridge}
  app1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.9/24, acls: db}}}
  db2: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.8/24}}}
acls:
  db: [{direction: in, action: allow, from: {network: web}, protocol: icmp}]
"""

CONTROLLED = """
name: pair
networks: {lan: {subnets: 10.0.0.0/24}}
nodes:
  s1: {kind: bridge, network: lan, dpid: DPID, controller: app}
  h1: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lan, ip: 10.0.0.1/24}}}
  h2: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lan, ip: 10.0.0.2/24}}}
"""

APPS = "ryu.app.simple_switch_13 ryu.app.ofctl_rest --wsapi-port 8080"
CURL = ("curl", "--silent", "--noproxy", "*")


@pytest.fixture
def user(tmp_path: Path) -> User:
    return User(tmp_path / "home")


@pytest.mark.ci
def test_a_lab_works_without_root_and_ends_with_its_last_shell(user: User) -> None:
    user.save("shop.yaml", ROUTED)
    devices = socket.if_nameindex()
    with user.terminal("vswitchctl apply shop.yaml --yes >&2; echo applied") as first:
        assert first.stdout.readline() == "applied\n"
        printed = user.in_sandbox("""
            vswitchctl exec app1 ping -i 0.2 -w 60 db1 >/dev/null 2>&1 &
            vswitchctl capture db1 icmp -c 4
            vswitchctl exec app1 sh -c 'busybox udhcpc -nq -s /bin/true; getent hosts app1.web.internal'
            vswitchctl exec db2 ping -c 1 -W 0.3 db1 || touch denied
        """)
        assert "10.2.0.9 > 10.1.0.9: ICMP echo reply" in printed
        assert "lease of 10.1.0.9 obtained" in printed
        assert re.search(r"10.1.0.9 +app1.web.internal", printed)
        assert "1 packets transmitted, 0 received" in printed
        assert (user.home / "denied").stat().st_uid == user.uid
        assert socket.if_nameindex() == devices
        assert any("ovs-vswitchd" in command for command in user.processes())
        first.kill()
        until(lambda: not user.processes(), "the lab has ended")


@pytest.mark.parametrize("count", [2, pytest.param(10, marks=pytest.mark.soak)])
def test_users_with_the_same_lab_reach_only_their_own(tmp_path: Path, count: int) -> None:
    users = [User(tmp_path / str(number), number) for number in range(count)]
    with ExitStack() as stack:
        terminals = []
        for user in users:
            user.save("pair.yaml", CONTROLLED.replace("DPID", str(user.uid)))
            script = f"""
                vswitchctl apply pair.yaml --yes >&2
                vswitchctl app run {APPS} >app.log 2>&1 &
                vswitchctl ping --all --timeout 60 >&2
                vswitchctl exec h1 ping -i 0.1 -w 200 -s {user.uid % 1000} h2 >/dev/null &
                echo ready
            """
            terminals.append(stack.enter_context(user.terminal(script)))
        assert [terminal.stdout.readline() for terminal in terminals] == ["ready\n"] * count
        for number, user in enumerate(users):
            other = users[number - 1]
            packets = user.in_sandbox("vswitchctl exec h2 tcpdump -nc 10 icmp")
            assert set(re.findall(r"seq \d+, length (\d+)", packets)) == {str(user.uid % 1000 + 8)}
            url = re.search(r"http://\S+", (user.home / "app.log").read_text())[0] + "/stats/switches"
            assert json.loads(user.run(*CURL, url)) == [user.uid]
            assert "belongs to the sandbox of another user" in other.run(*CURL, url)
            run_directory = f"/proc/{terminals[number].pid}/root/run/vswitchctl"
            assert "api.sock" in user.run("ls", run_directory)
            assert "Permission denied" in other.run("ls", run_directory, code=2)
            join = (
                "from socket import *; s = socket(AF_UNIX, SOCK_SEQPACKET);"
                f"s.connect('\\0vswitchctl-sandbox/{user.uid}/default'); print(s.recv(99))"
            )
            assert other.run("python", "-c", join) == "b''\n"
    assert not any(user.processes() for user in users)


def test_a_lab_outlasts_its_first_shell_and_serves_its_ui_outside(user: User, tmp_path: Path) -> None:
    with user.terminal("echo ready") as first:
        first.stdout.readline()
        with user.terminal("vswitchctl ui &") as second:
            origin, key = second.stdout.readline().strip().split("/ui/#key=")
            first.communicate()
            request = (*CURL, "-H", f"Authorization: Bearer {key}", f"{origin}/api/v1/topologies")
            assert json.loads(user.run(*request)) == []
            assert "another user" in User(tmp_path / "other", 1).run(*request)


def test_a_published_port_works_after_more_connections_than_the_usual_limit_of_files(user: User) -> None:
    crowd = """
import socket, sys
from urllib.parse import urlsplit
address = "127.0.0.1", urlsplit(sys.argv[1]).port
connections = []
for _ in range(600):
    connections.append(socket.create_connection(address, timeout=30))
    connections[-1].send(b"HEAD /ui/ HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n")
    assert connections[-1].recv(1000).startswith(b"HTTP")
"""
    user.prefix += ["prlimit", "--nofile=1024:"]
    with user.terminal("vswitchctl ui &") as terminal:
        user.run("python", "-c", crowd, terminal.stdout.readline())


def test_python_clients_have_a_lab_each(user: User) -> None:
    user.save("line.yaml", CONTROLLED.replace("DPID", "1").replace("h2", "h3"))
    user.save("firewall.py", documents.blocks("python", "docs/tutorials/from-mininet.md")[1].text)
    user.save("test_guide.py", documents.blocks("python", "docs/how-to/labs-without-root.md")[0].text)
    two_labs = f"""
import httpx
from vswitchctl.client import Client

def test_two_labs():
    with Client(sandbox=True) as one, Client(sandbox=True) as two, one.running("line.yaml", app="{APPS}"):
        assert not two.topologies()
        assert "1 received" in one.run("h1", "ping -c 1 h3")
        assert httpx.get(one.app_url(8080) + "/stats/switches", trust_env=False).json() == [1]
        assert one.app_exceptions(one.topologies()[0].name) == ()
"""
    user.save("test_two.py", two_labs)
    assert "2 passed" in user.run("env", "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1", "pytest", "-W", "error")
    assert not user.processes()


@pytest.mark.parametrize(
    ("command", "answer"),
    [
        ("vswitchctl show topologies --json", "[]"),
        ("python -c 'from vswitchctl.client import Client; print(Client().topologies())'", "()"),
        ("sudo ovs-vsctl get Open_vSwitch . bridges", "[]"),
        ("ovs-appctl dpif/show && echo answered", "answered"),
    ],
)
def test_the_shell_comes_first_and_its_first_command_waits(user: User, command: str, answer: str) -> None:
    command = command.replace("python", sys.executable)
    printed = user.in_sandbox(f"test -e /run/vswitchctl/api.sock || echo early; {command}")
    assert printed.split() == ["early", answer]


def test_a_failed_start_is_reported_once_and_can_be_repeated(user: User, monkeypatch) -> None:
    monkeypatch.setenv("VSWITCHCTL_LOG_LEVEL", "loud")
    printed = user.in_sandbox("""
        ovs-vsctl show || echo refused
        unset VSWITCHCTL_LOG_LEVEL
        vswitchctl up
        ovs-vsctl show
    """)
    assert printed.count("the sandbox has not started") == 1
    assert "VSWITCHCTL_LOG_LEVEL" in printed and "Traceback" not in printed
    assert "refused" in printed and "Started the daemon" in printed


def test_what_a_sandbox_leaves_out_is_refused(user: User) -> None:
    user.save("shop.yaml", documents.blocks("yaml", "README.md")[0].text)
    printed = user.in_sandbox("vswitchctl apply shop.yaml --yes || vswitchctl cluster init", code=1)
    assert "a sandbox has no way to the outside" in printed
    assert "networks/web: a sandbox has no VMs" in printed
    assert "'vswitchctl cluster' does not work in a sandbox" in printed


def test_a_missing_requirement_is_named(user: User, monkeypatch: pytest.MonkeyPatch) -> None:
    forbid = "echo 0 >/proc/sys/user/max_user_namespaces; vswitchctl sandbox"  # Only in the new namespace.
    (line,) = user.run("unshare", "--map-root-user", "sh", "-ec", forbid, code=1).splitlines()
    assert "sysctl user.max_user_namespaces=" in line
    monkeypatch.setenv("TUN_MODE", "600")
    (line,) = user.in_sandbox("true", code=1).splitlines()
    assert "chmod 666 /dev/net/tun" in line


def test_a_large_batch_fits_the_default_limit_of_a_socket_buffer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channel, "BUFFER", 212992)
    request = struct.pack("=IHHII", 16, NLMSG_NOOP, NLM_F_REQUEST | NLM_F_ACK, 0, 0)
    with closing(channel.Channel(0)) as netlink:
        assert netlink.run([request] * 2000) == [None] * 2000
