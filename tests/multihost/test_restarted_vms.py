"""A VM follows a restart if its host is dead, and at most one copy of the VM is plugged afterwards.

Each step continues where the previous step ended. The web server of a VM replies with the name of its host.
"""

import json
import time
from pathlib import Path
from uuid import NAMESPACE_DNS, uuid5

import pytest

from tests.support.lab.site import Site
from tests.support.migration.guests import GuestLab
from tests.support.vms.domain import Nic, domain
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

NICS = {
    "web1": Nic("52:54:00:aa:00:01", "dhcp", "network", "web", offload=True),
    "db": Nic("52:54:00:aa:00:02", "10.2.0.10/24,10.2.0.1"),
}
FLOATING_IPS = {"web1": "198.51.100.11", "db": "198.51.100.12"}
FETCH = ("busybox", "wget", "-q", "-O", "-")

RECOVERY_TIMEOUT = scaled(10)
"""The manual promises that a restarted VM has its network within this many seconds."""


class RestartLab(GuestLab):
    def __init__(self) -> None:
        super().__init__(Path(__file__).with_name("restarts.yaml"))
        self._guests = NICS
        self.lan = Site(self)
        self.lease = ""

    def start_vms(self, host: str, *names: str, identity: str = "") -> None:
        """Start VMs and wait until they have booted. Another `identity` gives a VM another UUID."""
        for name in names:
            xml = domain(name, [NICS[name]], f"/run/{name}.console").replace(f"name={name}", f"name={host}")
            uuid = uuid5(NAMESPACE_DNS, name + identity)
            self.machine(host).path("/run/vm.xml").write_text(xml.replace("<os>", f"<uuid>{uuid}</uuid><os>"))
            self.virsh(host, "define", "/run/vm.xml")
            self.boot(host, name)

    def stop_vms(self, host: str) -> None:
        for name in NICS:
            self.virsh(host, "destroy", name)

    def fetch(self, machine: str, address: str, timeout: int = 5) -> str:
        command = "timeout", str(timeout), *FETCH, f"http://{address}/"
        return self.lan.run("ip", "netns", "exec", machine, *command, check=False).strip()

    def replies_from(self, host: str, *names: str, timeout: int = 5) -> bool:
        return all(self.fetch("world", FLOATING_IPS[name], timeout) == host for name in names)

    def fetch_through_tunnel(self) -> str:
        command = "timeout", "5", *FETCH, "http://10.2.0.10/"
        return self.output("hv3", "ip", "netns", "exec", "client", *command).strip()

    def plugged(self, host: str) -> set[str]:
        return {name for name in NICS if self.ported(host, name)}

    def problems(self, host: str) -> str:
        return str(json.loads(self.on(host, "vswitchctl", "status", "--json").stdout)["problems"])

    def assert_stays_unplugged(self, host: str) -> None:
        deadline = time.monotonic() + RECOVERY_TIMEOUT
        while time.monotonic() < deadline:
            assert not self.plugged(host)
            time.sleep(0.5)

    def assert_recovers(self, host: str, *names: str) -> None:
        start = time.monotonic()
        until(lambda: self.replies_from(host, *names, timeout=1), f"the floating IPs lead to {host}")
        print(f"recovered after {time.monotonic() - start:.1f} s")
        assert time.monotonic() - start < RECOVERY_TIMEOUT


def start_the_vms(lab: RestartLab) -> None:
    lab.lan.start()
    lab.lan.machine("world", 104, "198.51.100.1/24")
    lab.lan.machine("desk", 101, "10.1.0.2/24")
    until(lambda: "web" in lab.virsh("hv1", "net-list"), "libvirt has the network")
    lab.start_vms("hv1", *NICS)
    until(lambda: lab.replies_from("hv1", *NICS), "both VMs reply")
    node = lab.api("hv1", "/topologies/restarts")["document"]["nodes"]["web1"]
    lab.lease = node["interfaces"][NICS["web1"].mac]["ip"][0].partition("/")[0]


def stop_the_daemon_and_leave_only_the_lan(lab: RestartLab) -> None:
    lab.ok("fail", "daemon", "hv1")
    lab.ok("fail", "link", "hv1")
    lab.start_vms("hv2", *NICS)
    lab.assert_stays_unplugged("hv2")
    assert lab.replies_from("hv1", *NICS)
    assert "is not dead" in lab.output("hv3", "vswitchctl", "vm", "release", "web1")
    lab.ok("heal")
    until(lambda: lab.fetch_through_tunnel() == "hv1", "the tunnels work again")


def partition_the_host_and_leave_only_the_tunnels(lab: RestartLab) -> None:
    lab.ok("fail", "mgmt", "hv1")
    lab.ok("fail", "uplink", "hv1")
    lab.assert_stays_unplugged("hv2")
    assert lab.fetch_through_tunnel() == "hv1"


def leave_one_tunnel_to_one_member(lab: RestartLab) -> None:
    lab.ok("fail", "link", "hv1", "hv2")
    lab.assert_stays_unplugged("hv2")


def isolate_the_host(lab: RestartLab) -> None:
    lab.ok("fail", "link", "hv1")
    lab.assert_recovers("hv2", *NICS)
    assert (lab.fetch("desk", lab.lease), lab.fetch_through_tunnel()) == ("hv2", "hv2")


def bring_the_host_back_with_its_copies(lab: RestartLab) -> None:
    assert lab.plugged("hv1") == set(NICS)
    lab.ok("heal")
    until(lambda: not lab.plugged("hv1"), "hv1 has unplugged its copies")
    lab.run("hv1", "vswitchctl", "restart")
    until(lambda: lab.in_sync("hv1"), "the restarted daemon has applied the topology")
    assert not lab.plugged("hv1")
    assert lab.replies_from("hv2", *NICS) and lab.fetch("desk", lab.lease) == "hv2"
    problems = lab.problems("hv3")
    assert all(f"VM {name} runs on host hv1 but is unplugged" in problems for name in NICS), problems
    lab.stop_vms("hv1")


def restart_a_daemon_without_the_database(lab: RestartLab) -> None:
    """The VMs that are plugged stay plugged."""
    lab.run("hv2", "ip", "link", "set", "mgmt0", "down")
    until(lambda: not lab.succeeds("hv2", "vswitchctl", "db", "status"), "hv2 has no quorum")
    ports = lab.run("hv2", "ovs-vsctl", "--bare", "--columns=_uuid", "list", "port").split()
    lab.run("hv2", "vswitchctl", "restart")
    until(lambda: "ACLs may be out of date" in lab.problems("hv2"), "hv2 uses its saved topologies")
    assert set(lab.run("hv2", "ovs-vsctl", "--bare", "--columns=_uuid", "list", "port").split()) == set(ports)
    assert lab.replies_from("hv2", *NICS)


def probe_for_a_vm_that_the_saved_topology_misplaces(lab: RestartLab) -> None:
    """hv2 reaches no daemon, so only the address probe can find web1 on hv3."""
    lab.stop_vms("hv2")
    lab.ok("fail", "link", "hv2")
    lab.run("hv2", "ip", "link", "set", "eno1", "down")
    lab.start_vms("hv3", *NICS)
    lab.assert_recovers("hv3", *NICS)
    lab.run("hv2", "ip", "link", "set", "eno1", "up")
    lab.start_vms("hv2", "web1")
    until(lambda: f"already replies for the address {lab.lease}" in lab.problems("hv2"), "hv2 finds web1")
    assert not lab.plugged("hv2")
    assert lab.fetch("desk", lab.lease) == "hv3"
    for address in FLOATING_IPS.values():
        arping = ("busybox", "arping", "-b", "-c2", "-w3", "-I", "eth0", address)
        lines = lab.lan.run("ip", "netns", "exec", "world", *arping).splitlines()
        assert len({line.split()[4] for line in lines if "reply from" in line}) == 1, lines


def ask_the_peers_for_a_vm(lab: RestartLab) -> None:
    """No probe reaches db, but hv2 now reaches the other daemons. Its database server is frozen."""
    server = lab.run("hv2", "cat", "/run/vswitchctl/intent.pid").strip()
    lab.run("hv2", "kill", "-STOP", server)
    lab.run("hv2", "ip", "link", "set", "mgmt0", "up")
    lab.start_vms("hv2", "db")
    expected = "VM db is unplugged, because the VM also runs on host hv3"
    until(lambda: expected in str(lab.api("hv2", "/events:latest?host=.")), "hv2 finds db")
    assert not lab.plugged("hv2")
    lab.run("hv2", "kill", "-CONT", server)
    lab.ok("heal")
    until(lambda: "VM db runs on host hv2 but is unplugged" in lab.problems("hv2"), "hv2 has caught up")
    assert "out of date" not in lab.problems("hv2")
    assert not lab.plugged("hv2") and lab.replies_from("hv3", *NICS)
    lab.stop_vms("hv2")


def cut_the_power_of_the_host(lab: RestartLab) -> None:
    """The copy has booted before the power cut, so that the measurement excludes its boot."""
    lab.start_vms("hv1", "db")
    lab.ok("fail", "host", "hv3")
    lab.assert_recovers("hv1", "db")


def rebuild_a_vm_with_another_uuid(lab: RestartLab) -> None:
    for host in ("hv1", "hv2"):
        lab.virsh(host, "undefine", "web1")
    lab.start_vms("hv1", "web1", identity="rebuilt")
    assert "vswitchctl vm release" in lab.output("hv1", "vswitchctl", "vm", "list")
    assert lab.lease in lab.run("hv2", "vswitchctl", "vm", "release", "web1")
    lab.assert_recovers("hv1", "web1")
    assert lab.fetch("desk", lab.lease) == "hv1"


STEPS = (
    start_the_vms,
    stop_the_daemon_and_leave_only_the_lan,
    partition_the_host_and_leave_only_the_tunnels,
    leave_one_tunnel_to_one_member,
    isolate_the_host,
    bring_the_host_back_with_its_copies,
    restart_a_daemon_without_the_database,
    probe_for_a_vm_that_the_saved_topology_misplaces,
    ask_the_peers_for_a_vm,
    cut_the_power_of_the_host,
    rebuild_a_vm_with_another_uuid,
)


@pytest.mark.alone
@pytest.mark.timeout(900)
def test_vms_follow_their_restarts() -> None:
    lab, start = RestartLab(), time.monotonic()
    with lab.running("--libvirt"):
        for step in STEPS:
            print(f"{time.monotonic() - start:4.0f} s: {step.__name__.replace('_', ' ')}")
            step(lab)
