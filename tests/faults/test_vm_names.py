"""A file names a VM as NETWORK/DOMAIN, and a second domain with that name appears on another host."""

import json

import pytest

from tests.support.lab.fault_table import BrokenPath, Fault, check_fault, read_status
from tests.support.lab.labs import Lab
from tests.support.lab.site import Site
from tests.support.vms.console import Console
from tests.support.vms.domain import Nic, domain
from tests.support.waiting import until

pytestmark = pytest.mark.alone

TOPOLOGY = """
name: shop
hosts: {hv1: {}, hv2: {}}
tenants: {shop: {}, site: {}}
networks:
  web:
    tenant: shop
    subnets: [10.1.0.0/24]
    range: 10.1.0.2-10.1.0.254
    gateway: 10.1.0.1
    libvirt: true
    dhcp: {resolvers: []}
    portgroups: {app: {}}
  wan: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  shop:
    tenant: shop
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: web/web1}
    forwards: [{port: 8080, to: "web/web1:80"}]
groups:
  frontends: {members: [web/web1]}
acls:
  by-group: [{direction: in, action: allow, from: {group: frontends}}]
  by-portgroup: [{direction: in, action: allow, from: {portgroup: web/app}}]
nodes:
  br-hv1: {kind: bridge, host: hv1}
  br-hv2: {kind: bridge, host: hv2}
  rack: {kind: lan, interface: eno1, trunk: {web: 101, wan: 104}}
  db: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.5/24, acls: by-group}}}
  cache:
    kind: namespace
    tenant: shop
    interfaces: {eth0: {network: web, ip: 10.1.0.6/24, acls: by-portgroup}}
  client: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
links:
  - {ends: [br-hv1, rack]}
  - {ends: [br-hv2, rack]}
  - {ends: ["db:eth0", br-hv1]}
  - {ends: ["cache:eth0", br-hv1]}
  - {ends: ["client:eth0", br-hv1]}
"""
NAME = "web1"
DB, CACHE, CLIENT = "10.1.0.5", "10.1.0.6", "10.1.0.9"
FLOATING_IP, PORT_FORWARD = "198.51.100.11:80", "198.51.100.10:8080"


class Web1:
    """A domain with the name web1. Its web server replies with the name of its host."""

    def __init__(self, lab, host, mac, portgroup=""):
        self._lab, self._host = lab, host
        self._nic = Nic(mac, "dhcp", "network", "web", portgroup=portgroup)
        self._console = None
        self.uuid = ""

    def virsh(self, *arguments):
        return self._lab.run(self._host, "virsh", "-q", *arguments)

    def define(self):
        file = self._lab.file.with_name(f"{self._host}.xml")
        file.write_text(domain(NAME, [self._nic], "/run/web1.console"))
        self.virsh("define", str(file))
        self.uuid = self.virsh("domuuid", NAME).strip()
        until(self._has_joined, f"the domain of {self._host} has joined the network")

    def _has_joined(self):
        nodes = self._lab.api("hv1", "/topologies/shop")["document"]["nodes"]
        return any(node.get("domain") == self.uuid for node in nodes.values())

    def boot(self):
        self.virsh("start", NAME)
        self._console = Console(self._lab.machine(self._host).path("/run/web1.console"))
        self._console.wait_for(" is ready")
        assert self._console.succeeds(f"echo {self._host} >/www/index.html")
        until(lambda: self.reaches(CLIENT), f"the VM of {self._host} has a network")

    def reaches(self, address):
        return self._console.succeeds(f"ping -c1 -W2 {address}")

    def stop(self):
        if self._console is not None:
            self._console.close()
            self._console = None
            self.virsh("destroy", NAME)


@pytest.fixture
def lab(tmp_path):
    lab = Lab(tmp_path / "shop.yaml")
    lab.file.write_text(TOPOLOGY)
    try:
        lab.up("--libvirt")
        Site(lab).start()
        Site(lab).machine("router", 104, "198.51.100.1/24")
        for host in ("hv1", "hv2"):
            until(lambda host=host: "web" in lab.run(host, "virsh", "net-list"), "libvirt has the network")
        yield lab
    finally:
        for host in ("hv1", "hv2"):
            lab.succeeds(host, "virsh", "-q", "destroy", NAME)
        lab.down()


def replying_hosts(lab):
    """Return the hosts of the VMs that reply at the floating IP and at the port forward."""
    wget = ("ip", "netns", "exec", "router", "timeout", "3", "busybox", "wget", "-qO-")
    return [
        Site(lab).run(*wget, f"http://{url}/", check=False).strip() for url in (FLOATING_IP, PORT_FORWARD)
    ]


def client_reaches(lab, address):
    return lab.succeeds("hv1", "ip", "netns", "exec", "client", "ping", "-c1", "-W1", address)


def unmatched_names(lab):
    plan = json.loads(lab.run("hv1", "vswitchctl", "plan", str(lab.file), "--json"))
    return [name["name"] for name in plan["declared"]["unmatched_vms"]]


def check_that_all_is_well(lab):
    until(lambda: read_status(lab)["healthy"], "status reports no problem")
    lab.run("hv1", "vswitchctl", "verify", "shop", "--probe")


def test_the_name_stays_with_the_first_domain_until_that_is_deleted(lab):
    first = Web1(lab, "hv1", "52:54:00:aa:00:01", portgroup="app")
    second = Web1(lab, "hv2", "52:54:00:aa:00:02")

    assert unmatched_names(lab) == ["web/web1"]
    check_that_all_is_well(lab)
    lab.run("hv1", "vswitchctl", "doctor")
    assert not client_reaches(lab, DB) and not client_reaches(lab, CACHE)

    first.define()
    first.boot()
    assert unmatched_names(lab) == []
    until(lambda: replying_hosts(lab) == ["hv1", "hv1"], "the VM is reached from outside")
    assert first.reaches(DB) and first.reaches(CACHE)
    assert not client_reaches(lab, DB) and not client_reaches(lab, CACHE)
    check_that_all_is_well(lab)

    clash = Fault(
        "two domains with one name",
        inject=lambda _: second.define(),
        repair=lambda _: second.virsh("domrename", second.uuid, "web2"),
        works=lambda lab: replying_hosts(lab) == ["hv1", "hv1"],
        breaks=False,
        kind="vm-name",
        host="hv2",
        words=(
            "2 domains have the name web/web1",
            f"uses the domain that had the name first (domain {first.uuid} on host hv1)",
        ),
        working_paths=(BrokenPath(trace=(NAME, "db"), verify=("shop",)),),
    )
    check_fault(lab, clash)

    second.virsh("domrename", "web2", NAME)
    second.boot()
    until(
        lambda: [problem["kind"] for problem in read_status(lab, "hv2")["problems"]] == ["vm-name"], "clash"
    )
    assert lab.output("hv1", "vswitchctl", "status").count(f"domain {second.uuid} on host hv2") == 1
    assert not second.reaches(DB) and not second.reaches(CACHE)
    assert first.reaches(DB)
    assert replying_hosts(lab) == ["hv1", "hv1"]

    first.stop()
    assert replying_hosts(lab) == ["", ""], "a VM that is shut off keeps its name"
    first.virsh("undefine", NAME)
    until(lambda: replying_hosts(lab) == ["hv2", "hv2"], "the second domain has the name")
    assert second.reaches(DB)
    assert not second.reaches(CACHE), "its NIC is not in the port group"
    check_that_all_is_well(lab)
    second.stop()
