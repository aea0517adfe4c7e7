"""A host keeps its networks and its VMs' addresses under a new host name, and on a replacement machine."""

import json
from contextlib import contextmanager

import pytest

from tests.support.lab.labs import Lab
from tests.support.waiting import until

STATE = "/var/lib/vswitchctl"
TOPOLOGY = """\
name: site
networks: {web: {subnets: 10.1.0.0/29, libvirt: true}}
nodes:
  br0: {kind: bridge}
  one: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.1/29, acls: open}}}
  two: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.2/29}}}
acls: {open: [{direction: out, action: allow}]}
"""
VMS = 1, 2, 3, 4
each_file = pytest.mark.parametrize("hosts", ["", "hosts: [hv1]\n"], ids=["no hosts", "listed host"])


class Machine:
    """The only host of a lab, whose first host name is hv1."""

    def __init__(self, lab):
        self.lab = lab

    def run(self, *command):
        return self.lab.run("hv1", *command)

    def cli(self, *arguments):
        return self.run("vswitchctl", *arguments)

    def names(self):
        return [host["name"] for host in self.lab.api("hv1", "/hosts")]

    def start_again(self, *variables):
        self.cli("down")
        self.run("env", *variables, "vswitchctl", "up")

    def addresses(self):
        rows = self.lab.api("hv1", "/interfaces")
        return {row["node"]: row["addresses"] for row in rows if row["node"].startswith("vm")}

    def define_vms(self, numbers):
        for number in numbers:
            file = self.lab.file.with_name("vm.xml")
            file.write_text(
                f"<domain type='qemu'><name>vm{number}</name><memory unit='MiB'>16</memory>"
                "<os><type>hvm</type></os><devices><interface type='network'>"
                f"<mac address='52:54:00:00:00:0{number}'/>"
                "<source network='web'/></interface></devices></domain>"
            )
            self.run("virsh", "define", str(file))
            until(lambda number=number: self.addresses().get(f"vm{number}"), f"vm{number} has an address")
        return self.addresses()

    def assert_works(self, name, addresses):
        ping = "ip", "netns", "exec", "one", "ping", "-c1", "-W1", "10.1.0.2"
        until(lambda: self.lab.succeeds("hv1", *ping), "one reaches two")
        until(lambda: self.addresses() == addresses, "the VMs have their addresses")
        assert self.names() == [name]


@contextmanager
def machine(tmp_path, hosts=""):
    lab = Lab(tmp_path / "site.yaml")
    lab.file.write_text(TOPOLOGY + hosts)
    with lab.running("--libvirt"):
        yield Machine(lab)


@each_file
def test_a_host_keeps_its_name_and_can_form_a_cluster(tmp_path, hosts):
    with machine(tmp_path, hosts) as host:
        addresses = host.define_vms(VMS)
        host.run("hostname", "beta")
        host.start_again()
        host.assert_works("hv1", addresses)

        host.run("rm", f"{STATE}/intent.db.host")  # Release 0.8.0 saved no name.
        host.start_again()
        host.assert_works("hv1", addresses)

        host.cli("cluster", "init", "--address", host.lab.view().hosts[0].management)
        host.run("hostname", "gamma")
        host.start_again()
        host.assert_works("hv1", addresses)
        assert "in sync" in host.cli("apply", str(host.lab.file), "--yes")


def test_topologies_follow_a_name_that_the_user_sets(tmp_path):
    with machine(tmp_path) as host:
        addresses = host.define_vms(reversed(VMS))
        host.start_again("VSWITCHCTL_HOST=beta")
        host.assert_works("beta", addresses)

        address = host.lab.view().hosts[0].management
        host.run("env", "VSWITCHCTL_HOST=gamma", "vswitchctl", "cluster", "init", "--address", address)
        host.assert_works("gamma", addresses)


def test_a_topology_that_lists_the_former_name_is_not_in_sync_until_its_file_is_changed(tmp_path):
    with machine(tmp_path, "hosts: [hv1]\n") as host:
        addresses, file = host.define_vms(reversed(VMS)), host.lab.file
        host.start_again("VSWITCHCTL_HOST=beta")
        assert "topology 'site' does not run on this host" in host.run("cat", f"{STATE}/daemon.log")
        done = host.lab.on("hv1", "vswitchctl", "apply", str(file), "--yes", "--timeout", "2")
        assert done.returncode != 0 and "in sync" not in done.stdout

        file.write_text(f"{TOPOLOGY}hosts: [beta]\n")
        host.cli("apply", str(file), "--yes")
        host.assert_works("beta", addresses)


@each_file
def test_a_backup_restores_a_single_host_with_another_name(tmp_path, hosts):
    backup = str(tmp_path / "backup.db")
    with machine(tmp_path, hosts) as host:
        addresses = host.define_vms(VMS)
        host.cli("token", "create", "--name", "monitoring", "--role", "viewer")
        tokens = host.lab.api("hv1", "/tokens")
        host.cli("db", "backup", backup)

        for number in VMS:
            host.run("virsh", "undefine", f"vm{number}")
        host.cli("down", "--purge")
        host.run("hostname", "first")
        host.cli("up")
        host.run("hostname", "beta")
        host.cli("restart")
        assert host.names() == ["beta"], "a host without a topology follows the system's host name"

        result = json.loads(host.cli("db", "restore", backup, "--with-tokens", "--json"))

        assert {nic["vm"]: nic["addresses"] for nic in result["reserved"]} == addresses
        assert host.lab.api("hv1", "/tokens") == tokens
        until(lambda: "web" in host.run("virsh", "net-list"), "libvirt has the network")
        host.define_vms(reversed(VMS))
        host.assert_works("hv1" if hosts else "beta", addresses)


def test_an_unchanged_topology_on_a_dead_host_is_not_in_sync(tmp_path):
    lab, file = Lab(tmp_path / "pair.yaml"), tmp_path / "site.yaml"
    lab.file.write_text("name: pair\nhosts: [hv1, hv2]\nnodes: {br1: {kind: bridge, host: hv1}}\n")
    file.write_text("name: site\nhosts: [hv2]\nnodes: {br0: {kind: bridge}}\n")
    with lab.running():
        for _ in range(2):
            assert "in sync" in lab.run("hv1", "vswitchctl", "apply", str(file), "--yes")
        lab.ok("fail", "host", "hv2")
        done = lab.on("hv1", "vswitchctl", "apply", str(file), "--yes")
        assert done.returncode == 1 and "hv2: the host does not reply" in done.stderr, done
