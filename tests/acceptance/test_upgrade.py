"""An upgrade from the previous release's package asks nothing, and keeps the settings and the traffic."""

import re
import shutil
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path

import pytest

from tests.support.installed.checkout import native_release
from tests.support.installed.host import Host
from tests.support.installed.hosts import Hosts
from tests.support.installed.packages import prepared_package
from tests.support.installed.previous_release import previous_package
from tests.support.installed.rack import MANAGEMENT_NIC, Rack
from tests.support.installed.restore_steps import BACKUP, let_the_timer_back_up
from tests.support.installed.roots import PLAIN_HOST, prepared_root
from tests.support.installed.sockets import accept, connect, listen
from tests.support.releases import PREVIOUS_RELEASE
from tests.support.waiting import until
from vswitchctl import __version__

pytestmark = pytest.mark.timeout(1800)

DEFAULTS = "/usr/share/vswitchctl/defaults"
SETTINGS = "/etc/vswitchctl/vswitchctl.conf"
LOGROTATE = "/etc/logrotate.d/vswitchctl"
NETWORK_HOOK, QEMU_HOOK = (f"/etc/libvirt/hooks/{kind}.d/vswitchctl" for kind in ("network", "qemu"))
BOOT_SCRIPT, BOOT_UNIT = "/etc/vswitchctl/host-network", "/etc/systemd/system/vswitchctl-host-network.service"
FILES = (SETTINGS, LOGROTATE, NETWORK_HOOK, QEMU_HOOK, BOOT_SCRIPT, BOOT_UNIT)
NEW_FILE = "/usr/share/vswitchctl/file-of-the-next-release"
NEW_LINE = "# A line of the next release.\n"
SERVER = "198.51.100.1"
NAT_ADDRESS = "198.51.100.10"
FLOATING_IP = "198.51.100.11"

TOPOLOGY = """
name: shop
hosts: [hv1, hv2, hv3]
networks:
  web: {subnets: [10.1.0.0/24], gateway: 10.1.0.1, dhcp: {resolvers: []}}
  wan: {subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: web2}
nodes:
  rack: {kind: lan, hosts: all, interface: eno1, trunk: {wan: 100, web: 101}}
  web1: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  web2: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: web, ip: 10.1.0.12/24, acls: web}}}
  web3: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: web, ip: 10.1.0.13/24}}}
acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: [7000]}
    - {direction: in, action: reject, protocol: tcp}
"""


def boot(hosts: Hosts, name: str, rack: Rack | None = None) -> Host:
    root = prepared_root(native_release(), PLAIN_HOST, prepared_package())
    return hosts.boot(name, root, rack.plug_nics if rack else None)


def install(host: Host, package: Path) -> subprocess.CompletedProcess[str]:
    """Run apt without a terminal. A question of dpkg would read the end of the input, and fail."""
    host.upload(package, "/var/tmp/package.deb")
    return host.call("unset DEBIAN_FRONTEND; apt install -y /var/tmp/package.deb 2>&1")


def upgrade(host: Host, package: Path) -> str:
    result = install(host, package)
    assert result.returncode == 0, result.stdout
    host.wait_for_service()
    assert host.run("dpkg --audit") == ""
    return result.stdout


def with_changed_files(package: Path, directory: Path) -> Path:
    """Return a copy of the package that has one more file, and one more line in every file for /etc."""
    tree, changed = directory / "tree", directory / "next.deb"
    subprocess.run(["dpkg-deb", "--raw-extract", package, tree], check=True)
    for file in FILES:
        (shipped,) = tree.glob(f"**{file}")
        shipped.write_text(shipped.read_text() + NEW_LINE)
    Path(f"{tree}{NEW_FILE}").touch()
    subprocess.run(["dpkg-deb", "-Znone", "--build", tree, changed], check=True)
    shutil.rmtree(tree)
    return changed


def read_files(host: Host) -> dict[str, str]:
    return {file: host.path(file).read_text() for file in FILES if host.path(file).exists()}


def test_edited_files_survive_a_failed_upgrade_an_upgrade_and_a_removal(hosts: Hosts, tmp_path: Path) -> None:
    host, package = boot(hosts, "hv1"), with_changed_files(prepared_package(), tmp_path)
    upgrade(host, previous_package())
    host.run(f"""
        ip address add 192.0.2.1/32 dev lo
        vswitchctl cluster init --address 192.0.2.1
        sed -i s/weekly/daily/ {LOGROTATE}
        rm {NETWORK_HOOK}
    """)
    before = read_files(host)
    assert "\npeer_listen = 192.0.2.1" in before[SETTINGS]

    # dpkg cannot unpack the package while another package owns one of its files.
    host.run(f"""
        cd /var/tmp
        install -D /dev/null obstacle{NEW_FILE}
        mkdir obstacle/DEBIAN
        printf '%s\\n' 'Package: obstacle' 'Version: 1' 'Architecture: all' >obstacle/DEBIAN/control
        dpkg-deb --build obstacle
        dpkg -i obstacle.deb
    """)
    assert "trying to overwrite" in install(host, package).stdout
    assert PREVIOUS_RELEASE.version in host.run("vswitchctl --version")
    host.run("vswitchctl restart; dpkg --purge obstacle")
    assert read_files(host) == before

    output = upgrade(host, package)
    unedited = {file: host.path(DEFAULTS + file).read_text() for file in (QEMU_HOOK, BOOT_SCRIPT, BOOT_UNIT)}
    assert all(text.endswith(NEW_LINE) for text in unedited.values())
    after = before | unedited
    assert read_files(host) == after
    assert {file for file in FILES if f"{DEFAULTS}{file}" in output} == {SETTINGS, LOGROTATE, NETWORK_HOOK}
    host.run(f"test -x {QEMU_HOOK}; test -x {BOOT_SCRIPT}; ss -Hltn | grep 192.0.2.1:6644")

    host.run("apt remove -y vswitchctl")
    assert read_files(host) == after
    assert DEFAULTS not in upgrade(host, package)
    assert read_files(host) == after

    leftovers = "find /etc /usr /var/lib /run -name '*vswitchctl*' -o -path /etc/libvirt"
    assert host.run(f"apt purge -y vswitchctl >&2; {leftovers}") == ""

    # A first installation creates all files, and dpkg does not know them.
    upgrade(host, package)
    assert [text.endswith(NEW_LINE) for text in read_files(host).values()] == [True] * len(FILES)
    assert host.run(f"apt purge -y vswitchctl >&2; {leftovers}") == ""


def form_an_old_cluster(hosts: Hosts, rack: Rack) -> list[Host]:
    def prepare(number: int) -> Host:
        host = boot(hosts, f"hv{number}", rack)
        host.run(f"ip address add 192.0.2.{number}/24 dev {MANAGEMENT_NIC}; ip link set {MANAGEMENT_NIC} up")
        return host

    members = [prepare(number) for number in (1, 2, 3)]
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda host: upgrade(host, previous_package()), members))
    members[0].run("vswitchctl cluster init --address 192.0.2.1")
    for host in members[1:]:
        host.run(
            f"vswitchctl cluster join {members[0].run(f'vswitchctl cluster invite {host.name} --eligible')}"
        )
    members[0].run("vswitchctl cluster status --wait")
    return members


def allow_port(members: list[Host], writer: Host, port: int) -> None:
    """Apply a file that lets web3 reach web2 at one more port, and check that with a new connection."""
    client, server = members[2].path("/run/netns/web3"), members[1].path("/run/netns/web2")
    with listen(server, "10.1.0.12", port):
        with pytest.raises(ConnectionRefusedError):
            connect(client, "10.1.0.12", port)
        writer.write("/root/shop.yaml", TOPOLOGY.replace("[7000]", f"[7000, {port}]"))
        writer.run("vswitchctl apply /root/shop.yaml --yes")
        connect(client, "10.1.0.12", port).close()


def replace_file(path: str) -> str:
    """Return a command that replaces a file with a copy, in the way in which dpkg does."""
    return f"cp -a {path} {path}.dpkg-new; mv {path}.dpkg-new {path}"


def runs_deleted_files(host: Host) -> bool:
    """Ask the kernel whether dnsmasq or a server of the intent database runs deleted code, or is missing."""
    pidfiles = "/run/vswitchctl/intent.pid /run/vswitchctl/intent-gate.pid /run/vswitchctl-dhcp/*/pid"
    maps = host.call(f"pids=$(cat {pidfiles}); for pid in $pids; do cat /proc/$pid/maps; done")
    return maps.returncode != 0 or re.search(r"/usr/\S+ \(deleted\)", maps.stdout) is not None


def check_security_updates(members: list[Host]) -> None:
    """Update dnsmasq and a library of ovsdb-server on all members at the same time."""
    hv1 = members[0]
    client = "ip netns exec web1 busybox udhcpc -f -i eth0 -s /bin/true -T 1 -t 60 -p /run/udhcpc.pid"
    hv1.run(f"touch /root/dhcp.log; {client} >/root/dhcp.log 2>&1 &")

    def count_leases() -> int:
        return hv1.path("/root/dhcp.log").read_text().count("lease of 10.1.0.11 obtained")

    until(count_leases, "web1 has a lease")

    # A dnsmasq that cannot run must not replace the one that serves the network.
    hv1.run("cp -a /usr/sbin/dnsmasq /root; cp --remove-destination /bin/false /usr/sbin/dnsmasq")
    assert runs_deleted_files(hv1)
    for host in members:
        host.run(replace_file("$(realpath /usr/lib/*/libssl.so.3)"))
    for host in members[1:]:
        host.run(replace_file("/usr/sbin/dnsmasq"))
    until(lambda: not any(map(runs_deleted_files, members[1:])), "hv2 and hv3 run the new files", 240)
    assert "update of /usr/sbin/dnsmasq has not taken effect" in hv1.call("vswitchctl doctor --json").stdout
    assert "10.1.0.12" in hv1.run("ip netns exec web1 busybox nslookup -type=a web2.web.internal 10.1.0.1")

    hv1.run("mv /root/dnsmasq /usr/sbin")
    until(lambda: not runs_deleted_files(hv1), "hv1 runs the new files")
    assert "has not taken effect" not in hv1.call("vswitchctl doctor --json").stdout
    starts = sorted(host.path("/run/vswitchctl/intent.pid").stat().st_mtime for host in members)
    assert all(later - earlier > 2 for earlier, later in pairwise(starts)), "the members took turns"

    hv1.run("kill -USR1 $(cat /run/udhcpc.pid)")  # The signal makes udhcpc renew its lease.
    until(lambda: count_leases() == 2, "the new dnsmasq has renewed the lease")
    assert hv1.path("/root/dhcp.log").read_text().count("select for") == 1


class Connections(ExitStack):
    """TCP connections within the network, through source NAT and through the floating IP."""

    def __init__(self, members: list[Host], outside: Path) -> None:
        super().__init__()
        self._namespaces = [host.path(f"/run/netns/web{number}") for number, host in enumerate(members, 1)]
        self._outside = outside
        self._pairs: list[tuple[socket.socket, socket.socket]] = []
        self._web_server = self.enter_context(listen(self._namespaces[1], "10.1.0.12", 7000))
        self._outside_server = self.enter_context(listen(outside, SERVER, 7000))

    def open_one_of_each_kind(self) -> None:
        web1, web2, web3 = self._namespaces
        assert self._open(web1, "10.1.0.12", self._web_server) == "10.1.0.11"
        assert self._open(web1, SERVER, self._outside_server) == NAT_ADDRESS
        assert self._open(web3, SERVER, self._outside_server) == NAT_ADDRESS
        assert self._open(web2, SERVER, self._outside_server) == FLOATING_IP
        assert self._open(self._outside, FLOATING_IP, self._web_server) == SERVER

    def assert_all_are_alive(self) -> None:
        """Let the servers send first, because a packet of the client would recreate a lost translation."""
        for client, server in self._pairs:
            for sender, receiver in ((server, client), (client, server)):
                sender.sendall(b"x")
                assert receiver.recv(1) == b"x"

    def _open(self, namespace: Path, address: str, listener: socket.socket) -> str:
        """Open a connection, and return the client's address as the server sees it."""
        client = self.enter_context(connect(namespace, address, 7000))
        server = self.enter_context(accept(listener))
        self._pairs.append((client, server))
        return server.getpeername()[0]


def check_with_the_unpacked_package(host: Host) -> None:
    """Run the commands of the upgrade guide, which install nothing."""
    host.upload(prepared_package(), "/root/package.deb")
    output = host.run("""
        cd /root
        dpkg -x package.deb new
        new/usr/lib/vswitchctl/bin/python3 -Im vswitchctl.cli.main validate --stored
    """)
    assert "stored topology 'shop' is valid" in output
    assert PREVIOUS_RELEASE.version in host.run("vswitchctl --version")


def upgrade_under_traffic(host: Host, connections: Connections) -> None:
    """Use all connections, and open further ones, until the host has the new release."""
    with ThreadPoolExecutor(1) as thread:
        upgrading = thread.submit(upgrade, host, prepared_package())
        for _ in range(20):  # More rounds could exceed the limit of 1,024 open files.
            connections.open_one_of_each_kind()
            connections.assert_all_are_alive()
            if wait([upgrading], timeout=2).done:
                break
        upgrading.result()
    connections.assert_all_are_alive()


def restore_from_a_backup_of_the_timer(members: list[Host], outside: Path) -> None:
    """The upgrade has started the timer, whose backup brings a destroyed topology back on all hosts."""
    hv1, hv2, _ = members
    hv1.path(BACKUP).write_bytes(let_the_timer_back_up(hv2))
    hv1.run("vswitchctl destroy shop --yes")
    assert not hv2.path("/run/netns/web2").exists()
    hv1.run(f"vswitchctl db restore --yes {BACKUP}")
    until(lambda: hv1.succeeds("vswitchctl status"), "the hosts have restored their networks")
    with Connections(members, outside) as connections:
        connections.open_one_of_each_kind()
        connections.assert_all_are_alive()


def test_a_cluster_is_upgraded_and_updated_host_by_host_under_traffic(hosts: Hosts) -> None:
    rack = Rack(boot(hosts, "rack"), (100, 101))
    outside = rack.add_server("outside", 100, f"{SERVER}/24")
    members = form_an_old_cluster(hosts, rack)
    hv1, _, hv3 = members
    hv1.write("/root/shop.yaml", TOPOLOGY)
    hv1.run("vswitchctl apply /root/shop.yaml --yes")
    assert hv1.run("vswitchctl show hosts").count(PREVIOUS_RELEASE.version) == 3
    until(lambda: hv1.succeeds("vswitchctl status"), "the hosts have elected their gateways")
    check_with_the_unpacked_package(hv1)
    with Connections(members, outside) as connections:
        connections.open_one_of_each_kind()
        for number, host in enumerate(members, 1):
            settings = host.path(SETTINGS).read_text()
            assert f"peer_listen = 192.0.2.{number}" in settings
            upgrade_under_traffic(host, connections)
            assert host.path(SETTINGS).read_text() == settings
            allow_port(members, hv3, 8000 + number)  # hv3 has the previous release until the last round.
        assert hv1.run("vswitchctl show hosts").count(__version__) == 3
        check_security_updates(members)
        connections.assert_all_are_alive()
        allow_port(members, hv1, 9000)
    restore_from_a_backup_of_the_timer(members, outside)
