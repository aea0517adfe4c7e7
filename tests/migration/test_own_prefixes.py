"""A guest's own /64 and the subnets behind it move with it, and so do their connections."""

import re
import sys
from collections.abc import Iterator
from contextlib import closing
from itertools import product
from pathlib import Path

import pytest

from tests.support.migration.guests import HYPERVISORS, GuestLab
from tests.support.vms.console import Console
from tests.support.vms.virt_install import virt_install_in_lab
from tests.support.waiting import until

SERVER = "fd00:9::9"
POD = "fd00:244::5"

SITE = f"""\
name: prefixes
hosts:
  hv1: {{address: 192.0.2.1/24, underlay: eth1}}
  hv2: {{address: 192.0.2.2/24, underlay: eth1}}
  hv3: {{address: 192.0.2.3/24, underlay: eth1}}
networks:
  vms:
    subnets: auto
    dhcp: true
    libvirt: true
    vm_subnets: {{roamer: "fd00:244::/64"}}
    portgroups: {{default: {{acls: opens}}}}
  far: {{subnets: "fd00:9::/64", gateway: "fd00:9::1"}}
routers: {{edge: {{networks: [vms, far]}}}}
nodes:
  fabric: {{kind: overlay, hosts: all, encryption: none}}
  server:
    kind: namespace
    bridge: br-hv3
    interfaces: {{eth0: {{network: far, ip: "{SERVER}/64", acls: server}}}}
acls:
  opens: [{{direction: in, action: deny}}, {{direction: out, action: allow}}]
  server: [{{direction: in, action: allow, from: {{interface: vms/roamer}}}}]
"""

CHATTER = """
import socket, sys, threading, time
def chat(connection, source):
    while True:
        connection.sendall(f"{source}\\n".encode())
        time.sleep(0.1)
listener = socket.create_server(("", 7), family=socket.AF_INET6)
def serve():
    while True:
        connection, (source, *_) = listener.accept()
        threading.Thread(target=chat, args=(connection, source), daemon=True).start()
threading.Thread(target=serve, daemon=True).start()
sys.stdin.read()
"""
"""Only the server speaks, so its lines pass the guest's ACL only as part of a connection that has moved."""

USE_PRIVATE_ADDRESSES = (
    """cd /proc/sys/net/ipv6/conf/eth0; echo 3 >addr_gen_mode; echo 2 >use_tempaddr; cd /"""
)


@pytest.fixture
def site(tmp_path: Path, datapath: str) -> Iterator[GuestLab]:
    file = tmp_path / "prefixes.yaml"
    file.write_text(SITE)
    lab = GuestLab(file)
    try:
        lab.up("--libvirt")
        assert {host["datapath"] for host in lab.api("hv1", "/hosts")} == {datapath}
        yield lab
        for host, verb in product(HYPERVISORS, ("destroy", "undefine")):
            lab.succeeds(host, "virsh", verb, "roamer")
    finally:
        lab.down()


def connect(guest: Console, name: str, source: str = "") -> str:
    """Open a lasting connection whose lines go to a file, and return the source that the server sees."""
    route = f"ip -6 route replace {SERVER} via $(ip -6 route | awk '/^default/ {{print $3}}') dev eth0"
    until(lambda: guest.succeeds(f"{route} src {source}" if source else route), "the guest has a route")
    guest.run(f"(sleep 9999 | nc {SERVER} 7 >/tmp/{name} &)")
    until(lambda: guest.succeeds(f"test -s /tmp/{name}"), f"the connection '{name}' has a line")
    return guest.run(f"head -1 /tmp/{name}")[1].strip()


def wait_for_more_lines(guest: Console, name: str) -> None:
    def count() -> int:
        return int(guest.run(f"wc -l </tmp/{name}")[1])

    before = count()
    until(lambda: count() > before + 10, f"the connection '{name}' goes on")


def test_connections_from_a_temporary_address_and_from_a_subnet_survive_a_migration(site: GuestLab) -> None:
    with site.process("hv3", "ip", "netns", "exec", "server", sys.executable, "-c", CHATTER):
        with closing(
            virt_install_in_lab(site, "hv1", "virt-install --network network=vms", "roamer")
        ) as guest:
            guest.wait_for(" is ready")
            assert guest.succeeds(f"{USE_PRIVATE_ADDRESSES}; ip link set eth0 up")

            def count_addresses() -> int:
                lines = guest.run("ip -6 address show dev eth0 scope global")[1].splitlines()
                return sum("inet6" in line and "tentative" not in line for line in lines)

            until(lambda: count_addresses() == 2, "the guest has a stable and a temporary address")
            chosen = connect(guest, "chosen")
            assert not re.search("ff:fe..:", chosen)
            assert guest.succeeds(f"ip address add {POD}/128 dev eth0")
            assert connect(guest, "pod", POD) == POD

        site.migrate("roamer", "hv1", "hv2", "--persistent", "--undefinesource")
        with closing(site.console("hv2", "roamer")) as guest:
            wait_for_more_lines(guest, "chosen")
            wait_for_more_lines(guest, "pod")
            assert connect(guest, "later", chosen) == chosen

            assert guest.succeeds("ip link set eth0 down; ip link set eth0 up")
            until(lambda: count_addresses() == 2, "the new host advertises a prefix too")
            assert connect(guest, "anew").split(":")[:4] == chosen.split(":")[:4]
