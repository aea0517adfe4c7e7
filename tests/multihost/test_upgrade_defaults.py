"""A topology of 0.13.0 keeps the traffic that newer defaults would take, through two upgrades."""

import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from tests.support.installed.sockets import accept, connect, listen
from tests.support.lab.labs import Lab
from tests.support.lab.releases import installed
from tests.support.migration.guests import GuestLab
from tests.support.releases import BEFORE_SAFER_DEFAULTS, PREVIOUS_RELEASE
from tests.support.vms.domain import Nic
from tests.support.waiting import until

HOSTS = ("hv1", "hv2", "hv3")
TOPOLOGY = """
name: site
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
  hv3: {address: 192.0.2.3/24, underlay: eth1}
acls:
  web: [{direction: in, action: allow, protocol: tcp, ports: 8000}]
networks:
  back: {subnets: 10.3.0.0/24}
  local: {subnets: 10.4.0.0/24}
FIREWALL_NETWORKS
nodes:
  fabric: {kind: overlay, hosts: all, encryption: none}
  host: {kind: host-port, bridge: br-hv1, interfaces: {dmz0: {network: dmz, ip: 10.2.0.250/24}}}
  client:
    kind: namespace
    bridge: br-hv1
    interfaces: {eth0: {network: lan, ip: 10.1.0.11/24}, eth1: {network: local, ip: 10.4.0.11/24}}
    routes: [{to: 10.2.0.0/24, via: 10.1.0.1}, {to: 10.3.0.0/24, via: 10.1.0.2}]
  web:
    kind: namespace
    bridge: br-hv3
    interfaces: {eth0: {network: dmz, ip: 10.2.0.11/24, acls: web}}
    routes: {to: 10.1.0.0/24, via: 10.2.0.1}
  db:
    kind: namespace
    bridge: br-hv3
    interfaces: {eth0: {network: back, ip: 10.3.0.11/24}}
    routes: {to: 10.1.0.0/24, via: 10.3.0.2}
"""
CONTAINER = """
ip netns add container
ip link add docker0 up type veth peer name eth0 netns container
ip address add 172.17.0.1/16 dev docker0
ip netns exec container ethtool -K eth0 tx off
ip -n container address add 172.17.0.2/16 dev eth0
ip -n container link set eth0 up
ip -n container route add default via 172.17.0.1
sysctl -qw net.ipv4.ip_forward=1
nft 'table ip nat { chain out { type nat hook postrouting priority 100; iifname docker0 masquerade; }; }'
"""
PATHS = (("client", "web"), ("client", "db"), ("container", "web"))
SERVERS = {"web": "10.2.0.11", "db": "10.3.0.11"}
PAYLOAD = bytes(100_000)


class Namespaces:
    """The firewall and the router of hv2 are namespaces. Only the router's interfaces lack `ip`."""

    lab_options = ()
    networks = """
  lan: {subnets: 10.1.0.0/24, dhcp: true}
  dmz: {subnets: 10.2.0.0/24}
"""
    nodes = """
  firewall:
    kind: namespace
    bridge: br-hv2
    interfaces:
      eth0: {network: lan, ip: 10.1.0.1/24, allowed: {ip: 10.2.0.0/24}}
      eth1: {network: dmz, ip: 10.2.0.1/24, allowed: {ip: 10.1.0.0/24}}
  router: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: lan}, eth1: {network: back}}}
"""
    paths_that_need_keys = PATHS[1:]

    def start(self, lab: GuestLab) -> None:
        lab.run("hv2", "ip", "-n", "router", "address", "add", "10.1.0.2/24", "dev", "eth0")
        lab.run("hv2", "ip", "-n", "router", "address", "add", "10.3.0.2/24", "dev", "eth1")
        for name in ("firewall", "router"):
            lab.run("hv2", "ip", "netns", "exec", name, "sysctl", "-qw", "net.ipv4.ip_forward=1")


class Vms:
    """The router is a declared VM without `ip`. The firewall joins by name, and gets no address in `dmz`."""

    lab_options = ("--libvirt",)
    networks = """
  lan:
    subnets: 10.1.0.0/24
    addresses: {firewall: 10.1.0.1}
    dhcp: true
    libvirt: true
    portgroups: {firewall: {allowed: {ip: 10.2.0.0/24}}}
  dmz: {subnets: 10.2.0.0/24, libvirt: true, external_dhcp: true}
"""
    nodes = """
  router:
    kind: vm
    domain: router
    bridge: br-hv2
    interfaces: {"52:54:00:aa:01:02": {network: lan}, "52:54:00:aa:03:02": {network: back}}
"""
    paths_that_need_keys = PATHS

    def start(self, lab: GuestLab) -> None:
        guests = {
            "firewall": (
                Nic("52:54:00:aa:01:01", "10.1.0.1/24", "network", "lan", offload=True, portgroup="firewall"),
                Nic("52:54:00:aa:02:01", "10.2.0.1/24", "network", "dmz", offload=True),
            ),
            "router": (Nic("52:54:00:aa:01:02", "10.1.0.2/24"), Nic("52:54:00:aa:03:02", "10.3.0.2/24")),
        }
        for name, nics in guests.items():
            lab.define_with_nics("hv2", name, *nics)
            lab.boot("hv2", name)
            with closing(lab.console("hv2", name)) as console:
                console.wait_for_shell()
                assert console.succeeds("sysctl -w net.ipv4.ip_forward=1")


class Traffic:
    """TCP from hv1 to hv3: through the firewall, through the router, and from a container of the host."""

    def __init__(self, lab: Lab, cleanup: ExitStack) -> None:
        self._lab = lab
        self._listeners = {
            name: cleanup.enter_context(listen(self._namespace("hv3", name), address, 8000))
            for name, address in SERVERS.items()
        }
        self._old = [cleanup.enter_context(self.connection(*path)) for path in PATHS]

    def _namespace(self, host: str, name: str) -> Path:
        return self._lab.machine(host).path(f"/run/netns/{name}")

    @contextmanager
    def connection(
        self, client: str, server: str, timeout: float = 60
    ) -> Iterator[tuple[socket.socket, ...]]:
        with (
            connect(self._namespace("hv1", client), SERVERS[server], 8000, timeout) as near,
            accept(self._listeners[server]) as far,
        ):
            yield near, far

    def assert_flows(self) -> None:
        """Send full-size segments both ways, on the connections from before the upgrade and on new ones."""
        with ExitStack() as cleanup, ThreadPoolExecutor(1) as thread:
            new = [cleanup.enter_context(self.connection(*path)) for path in PATHS]
            for near, far in (*self._old, *new):
                for sender, receiver in ((near, far), (far, near)):
                    sending = thread.submit(sender.sendall, PAYLOAD)
                    with receiver.makefile("rb") as stream:
                        assert stream.read(len(PAYLOAD)) == PAYLOAD
                    sending.result()


@pytest.mark.alone
@pytest.mark.parametrize("forwarders", [Namespaces(), Vms()], ids=["namespaces", "vms"])
def test_an_upgrade_cuts_nothing_until_the_file_is_applied_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, forwarders: Namespaces | Vms
) -> None:
    release = str(installed(tmp_path, PREVIOUS_RELEASE.commit))
    former = ("env", f"PYTHONPATH={release}", "PYTHONSAFEPATH=1", "vswitchctl")
    file = tmp_path / "site.yaml"
    file.write_text(TOPOLOGY.replace("FIREWALL_NETWORKS", forwarders.networks) + forwarders.nodes)
    (tmp_path / "first").mkdir()
    monkeypatch.setenv("PYTHONPATH", str(installed(tmp_path / "first", BEFORE_SAFER_DEFAULTS.commit)))
    monkeypatch.setenv("PYTHONSAFEPATH", "1")

    def words(*arguments: str) -> str:
        return " ".join(lab.output("hv1", "vswitchctl", *arguments).split())

    def read_mtus() -> list[str]:
        """Return the MTUs of a network that spans hosts, and of one that does not."""
        files = ("/sys/class/net/eth0/mtu", "/sys/class/net/eth1/mtu")
        return lab.run("hv1", "ip", "netns", "exec", "client", "cat", *files).split()

    def settle() -> None:
        until(lambda: all(map(lab.in_sync, HOSTS)), "all hosts are in sync")
        traffic.assert_flows()
        assert read_mtus() == ["1450", "1500"]

    with GuestLab(file).running(*forwarders.lab_options) as lab, ExitStack() as cleanup:
        cleanup.callback(lab.end_guests)
        monkeypatch.undo()
        assert {host["version"] for host in lab.api("hv1", "/hosts")} == {BEFORE_SAFER_DEFAULTS.version}
        forwarders.start(lab)
        lab.run("hv1", "sh", "-ec", CONTAINER)
        traffic = Traffic(lab, cleanup)
        settle()
        for host in HOSTS:
            lab.run(host, *former, "restart")
            settle()
        for number, host in enumerate(HOSTS):
            lab.run(host, "vswitchctl", "restart")
            settle()
            # Both releases edit the topology while the cluster is mixed.
            rule = ("acl", "add", "site", "web", "--from", "any", "--yes", "--tcp")
            lab.run("hv1", "vswitchctl", *rule, f"900{number}")
            settle()
            if host != "hv3":
                lab.run("hv3", *former, *rule, f"910{number}")
                settle()

        status = words("status")
        for exposure in ("DNS queries leave", "count as that host", "can forge any source address"):
            assert exposure in status
        plan = words("apply", str(file), "--yes", "--overwrite", "--accept", "default-changed")
        for loss in ("no longer resolve", "can no longer use these host ports", "can no longer send from"):
            assert loss in plan
        assert "earlier release" not in words("status")
        for path in forwarders.paths_that_need_keys:
            with pytest.raises(TimeoutError), traffic.connection(*path, timeout=3):
                pass

        lab.run("hv1", "vswitchctl", "rollback", "site", "--to", "1", "--yes")
        settle()
