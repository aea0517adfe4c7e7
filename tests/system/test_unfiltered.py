"""What a machine needs to run passes the strictest ACLs: its lease, its groups, its boot file, its VRRP."""

import itertools
import struct
import subprocess
import sys

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import process
from tests.support.traffic import frames
from tests.support.traffic.frames import SOURCE_OPTION, TARGET_OPTION, Host, neighbour
from tests.support.traffic.icmpv6_types import NA, NS, RS
from tests.support.traffic.pings import until_addressed

pytestmark = pytest.mark.both_datapaths

NEEDS = """
name: needs
tenants: {red: {}}
networks: {lan: {tenant: red, subnets: [10.8.0.0/24, "2001:db8:8::/64"]}}
nodes:
  nd-a: {kind: bridge}
  nd-guest:
    kind: namespace
    tenant: red
    interfaces:
      eth0:
        network: lan
        ip: [10.8.0.1/24, "2001:db8:8::1/64"]
        mac: "02:00:00:00:08:01"
        acls: strict
        allowed: [{mac: "00:00:5e:00:01:07", ip: 10.8.0.100}]
  nd-server:
    kind: namespace
    tenant: red
    interfaces:
      eth0:
        {network: lan, ip: [10.8.0.2/24, "2001:db8:8::2/64"], mac: "02:00:00:00:08:02", dhcp_server: true}
acls:
  strict:
    - {direction: in, action: allow, protocol: tcp, ports: [80]}
    - {direction: out, action: allow, protocol: udp, ports: [69]}
    - {direction: out, action: allow, protocol: tcp, ports: [21]}
    - {direction: out, action: allow, protocol: 112}
links:
  - {ends: ["nd-guest:eth0", nd-a]}
  - {ends: ["nd-server:eth0", nd-a]}
"""
GUEST = Host("nd-guest", "02:00:00:00:08:01", "10.8.0.1", "2001:db8:8::1")
SERVER = Host("nd-server", "02:00:00:00:08:02", "10.8.0.2", "2001:db8:8::2")
VRRP_MAC, VRRP = "00:00:5e:00:01:07", 112
GROUP, GROUP_MAC = "224.0.0.22", "01:00:5e:00:00:16"
IGMP_REPORT = struct.pack("!BBHHH", 0x22, 0, 0xDDFF, 0, 0)
_numbers = itertools.count(1)
CHOSEN = "fe80::5c3a:91d2:7be4:a680"
"""A link-local address as Windows, macOS and NetworkManager choose it."""


@pytest.fixture(scope="module")
def needs(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    file = tmp_path_factory.mktemp("needs") / "needs.yaml"
    file.write_text(NEEDS)
    shared.apply(file)
    until_addressed(GUEST.namespace, SERVER.namespace)
    return shared


def delivered(sender: Host, tried: dict[str, bytes], receiver: Host) -> set[str]:
    """Which of these frames the receiver hears, up to a lease's, which comes last and passes any ACL."""
    client, server = (68, 67) if sender is GUEST else (67, 68)
    ends = (sender.mac, receiver.mac, sender.ip, receiver.ip)
    fence = frames.ipv4(*ends, 17, frames.udp(client, server, b"fence %d" % next(_numbers)))
    return frames.delivered(sender, tried, receiver, fence)


def exchanged(me: Host, other: Host, client: int, server: int) -> dict[str, bytes]:
    """UDP between these ports, by both versions of IP."""
    return {
        f"{client} to {server}": frames.ipv4(
            me.mac, other.mac, me.ip, other.ip, 17, frames.udp(client, server)
        ),
        f"{client} to {server} by IPv6": frames.ipv6(
            me.mac, other.mac, me.ip6, other.ip6, 17, frames.udp(client, server)
        ),
    }


def test_leases_and_groups_are_no_matter_of_acls(needs: Stack) -> None:
    igmp = {"IGMP": frames.ipv4(GUEST.mac, GROUP_MAC, GUEST.ip, GROUP, 2, IGMP_REPORT)}
    asked = {**exchanged(GUEST, SERVER, 68, 67), **exchanged(GUEST, SERVER, 546, 547), **igmp}
    other = exchanged(GUEST, SERVER, 5000, 67)
    assert delivered(GUEST, {**asked, **other}, SERVER) == {
        "68 to 67",
        "546 to 547 by IPv6",
        "IGMP",
    }, "DHCP, DHCPv6 and IGMP, and nothing else from or to their ports"
    query = {"IGMP": frames.ipv4(SERVER.mac, "01:00:5e:00:00:01", SERVER.ip, "224.0.0.1", 2, IGMP_REPORT)}
    told = {**exchanged(SERVER, GUEST, 67, 68), **exchanged(SERVER, GUEST, 547, 546), **query}
    other = exchanged(SERVER, GUEST, 67, 5000)
    assert delivered(SERVER, {**told, **other}, GUEST) == {"67 to 68", "547 to 546 by IPv6", "IGMP"}


def test_a_host_chooses_its_link_local_address_but_not_another_s(needs: Stack) -> None:
    def sent(address: str) -> dict[str, bytes]:
        to = (GUEST.mac, SERVER.mac, address, SERVER.ip6)
        all_routers = (GUEST.mac, "33:33:00:00:00:02", address, "ff02::2")
        own = (TARGET_OPTION, GUEST.mac)
        return {
            "router solicitation": frames.icmpv6(
                *all_routers, RS, bytes(4) + neighbour("::", (SOURCE_OPTION, GUEST.mac))[20:]
            ),
            "DHCPv6": frames.ipv6(*to, 17, frames.udp(546, 547)),
            "solicitation": frames.icmpv6(*to, NS, neighbour("2001:db8:8::77", (SOURCE_OPTION, GUEST.mac))),
            "advertisement": frames.icmpv6(*to, NA, neighbour(address, own)),
            "advertisement without its MAC": frames.icmpv6(*to, NA, neighbour(address)),
        }

    assert delivered(GUEST, sent(CHOSEN), SERVER) == set(sent(CHOSEN))
    own = "fe80::ff:fe00:801"
    assert delivered(GUEST, sent(own), SERVER) == set(sent(own)), "made of its MAC"
    for taken in ("fe80::1", "fe80::ff:fe00:802"):
        assert not delivered(GUEST, sent(taken), SERVER), "a router's, and one made of the server's MAC"


def test_vrrp_advertises_from_its_virtual_mac_and_the_router_s_own_address(needs: Stack) -> None:
    def advertised(mac: str, address: str) -> bytes:
        return frames.ipv4(mac, "01:00:5e:00:00:12", address, "224.0.0.18", VRRP, bytes(20))

    tried = {
        "own address": advertised(VRRP_MAC, GUEST.ip),
        "virtual address": advertised(VRRP_MAC, "10.8.0.100"),
        "another's address": advertised(VRRP_MAC, SERVER.ip),
    }
    assert delivered(GUEST, tried, SERVER) == {"own address", "virtual address"}


TFTP_SERVER = """
import socket
asked = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
asked.bind(("10.8.0.2", 69))
print("ready", flush=True)
while True:
    _, client = asked.recvfrom(1500)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as data:
        data.bind(("10.8.0.2", 0))
        data.settimeout(5)
        for block in (1, 2):
            data.sendto(b"\\0\\3" + block.to_bytes(2, "big") + b"boot", client)
            data.recv(100)
"""
TFTP_CLIENT = """
import socket
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
    asking.settimeout(10)
    asking.sendto(b"\\0\\1pxelinux.0\\0octet\\0", ("10.8.0.2", 69))
    for block in (1, 2):
        data, server = asking.recvfrom(1500)
        asking.sendto(b"\\0\\4" + data[2:4], server)
        print(data[4:].decode(), end="")
"""
FTP_SERVER = """
import socket
with socket.create_server(("10.8.0.2", 21)) as server:
    print("ready", flush=True)
    control, _ = server.accept()
    commands = control.makefile("r", newline="\\r\\n")
    commands.readline()
    control.sendall(b"230 logged in\\r\\n")
    said = commands.readline()
    port = [int(n) for n in said.removeprefix("PORT ").strip().split(",")]
    control.sendall(b"200 PORT\\r\\n")
    address = ".".join(map(str, port[:4])), port[4] * 256 + port[5]
    with socket.create_connection(address, 10, source_address=("10.8.0.2", 20)) as data:
        data.sendall(b"listing")
    control.recv(1)
"""
FTP_CLIENT = """
import socket
control = socket.create_connection(("10.8.0.2", 21), 10)
# The kernel's helper reads only commands that follow a complete line (find_nl_seq in nf_conntrack_ftp.c).
control.sendall(b"USER anonymous\\r\\n")
control.recv(100)
with socket.create_server(("10.8.0.1", 0)) as waiting:
    waiting.settimeout(10)
    port = waiting.getsockname()[1]
    control.sendall(f"PORT 10,8,0,1,{port >> 8},{port & 255}\\r\\n".encode())
    print(waiting.accept()[0].recv(100).decode(), end="")
"""


@pytest.mark.parametrize(
    ("server", "client", "answer"),
    [(TFTP_SERVER, TFTP_CLIENT, "bootboot"), (FTP_SERVER, FTP_CLIENT, "listing")],
    ids=["TFTP", "FTP"],
)
def test_the_second_connection_of_a_transfer_belongs_to_the_first(
    needs: Stack, server: str, client: str, answer: str
) -> None:
    """The guest may open the first one; what comes in from another port is denied to it by itself."""
    with process("nd-server", server) as serving:
        assert serving.stdout is not None and serving.stdout.readline() == "ready\n"
        done = subprocess.run(
            ["ip", "netns", "exec", "nd-guest", sys.executable, "-c", client],
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
    assert done.stdout == answer, done.stderr
    unasked = frames.ipv4(SERVER.mac, GUEST.mac, SERVER.ip, GUEST.ip, 17, frames.udp(3000, 4000))
    assert not delivered(SERVER, {"unasked": unasked}, GUEST)
