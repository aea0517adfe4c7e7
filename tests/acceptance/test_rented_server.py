"""From `init` to a VM on the internet, on a server with one /32 and one permitted MAC address."""

import json
import re
import subprocess
from contextlib import contextmanager

import pytest
import yaml

from tests.support.commands import run
from tests.support.documents import block
from tests.support.installed.checkout import native_release
from tests.support.installed.hypervisors import QEMU_CONF
from tests.support.installed.packages import prepared_package
from tests.support.installed.previous_release import previous_package
from tests.support.installed.roots import HYPERVISOR, prepared_root
from tests.support.installed.vms import Vm, upload_image
from tests.support.scenarios.changing_resolver import RESOLVER, TAKE_POOLS, ChangingResolver
from tests.support.scenarios.rented_server import (
    FAR4,
    FAR6,
    HOST4,
    HOST6,
    HOST_MAC,
    PROVIDER,
    PROVIDER_SETUP,
    ask,
    serving,
)
from tests.support.soak.markers import for_soak
from tests.support.waiting import until

NETWORK = f"""
[Match]
Name=eth0
[Network]
Address={HOST4}/32
Address={HOST6}/64
Gateway=fe80::1
[Route]
Gateway=203.0.113.1
GatewayOnLink=yes
"""
FIREWALLS = {
    "none": "",
    "ufw": "ufw allow ssh; ufw --force enable",
    "firewalld": "systemctl enable --now firewalld",
}
SETTINGS = """
cd /proc/sys/net; grep . ipv?/conf/{all,default,eth0}/forwarding ipv6/conf/{all,eth0}/{accept_ra,proxy_ndp}
nft list tables | grep -c exit || true; ip neighbour show proxy; ip route show dev eth0
"""


def plug_nic(host):
    run(
        "sh",
        "-c",
        f"while ip -n {PROVIDER} link show down0; do ip -n {PROVIDER} link del down0 || sleep 0.1; done",
    )
    peer = "peer", "name", "eth0", "address", HOST_MAC, "netns", str(host.pid)
    run("ip", "-n", PROVIDER, "link", "add", "down0", "type", "veth", *peer)
    run(
        "ip",
        "netns",
        "exec",
        PROVIDER,
        "sh",
        "-ec",
        f"nft flush ruleset; ip address flush lo\n{PROVIDER_SETUP}",
    )


@pytest.fixture
def provider():
    run("ip", "netns", "add", PROVIDER)
    with serving(PROVIDER):
        yield
    run("ip", "netns", "delete", PROVIDER)


@contextmanager
def ssh_session(host):
    """Log in from the provider, and yield a function that checks that the session still works."""
    enter = "nsenter", "--target", str(host.pid), "--mount", "--root", "--pid", f"--net=/run/netns/{PROVIDER}"
    argv = [*enter, "ssh", "-oStrictHostKeyChecking=no", "-oServerAliveInterval=5", f"root@{HOST4}", "cat"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as ssh:

        def check():
            print("still here", file=ssh.stdin, flush=True)
            assert ssh.stdout.readline() == "still here\n"

        check()
        yield check
        check()


def open_firewall(host, firewall):
    """Follow the remedy of `status`, which must name the firewall."""
    if firewall != "none":
        (problem,) = until(
            lambda: json.loads(host.call("vswitchctl status --json").stdout)["problems"], firewall
        )
        assert f"({firewall})" in problem["reason"]
        host.run(problem["remedy"].partition(": ")[2])
    until(lambda: host.succeeds("vswitchctl status"), "all is well")


def check_vm(host, vm):
    """Check the VM's connections in both directions. Its web server stands in for an SSH server."""
    vm.request_lease()
    (address,) = set(re.findall(r"2001:db8:1:0:1:[0-9a-f:]+(?=/)", host.run("vswitchctl vm list --json")))
    vm.run(f"ip address replace {address}/80 dev eth0; netstat -ltn | grep :22 || httpd -p 22 -h /")
    assert f"saw {HOST4}" in vm.run(f"busybox nc {FAR4} 80")
    until(lambda: f"saw {address}" in vm.run(f"timeout 3 busybox nc {FAR6} 80 || true"), "the VM has IPv6")
    for target in (f"{HOST4}:2222", f"[{address}]:22"):
        assert "busybox" in run("ip", "netns", "exec", PROVIDER, "curl", "-sSgm30", f"http://{target}/init")
    assert "SSH" not in vm.run(f"timeout 2 busybox nc {HOST4} 22 || true")


def check_dns_rule(host, vm):
    """Confine the VM to the names of the guide, and check that its addresses outlive the daemon."""
    document = yaml.safe_load(host.run("cat /root/topology.yaml"))
    (rule,) = yaml.safe_load(block("yaml", "name: builders"))["acls"]["build"]
    document["acls"]["build"] = [rule | {"ports": 80}, {"direction": "in", "action": "allow"}]
    document["networks"]["vms"]["portgroups"]["default"]["acls"] = "build"
    document["networks"]["vms"]["dhcp"] = {"resolvers": RESOLVER, "forward": "listed"}
    host.write("/root/names.yaml", yaml.safe_dump(document))
    run("ip", "netns", "exec", PROVIDER, "sh", "-ec", TAKE_POOLS)
    with ChangingResolver().running(f"/proc/{host.pid}/ns/net") as resolver:
        host.run("vswitchctl apply /root/names.yaml --yes")
        assert "saw" in vm.run("busybox nc updates.example.org 80")
        for other in (FAR4, "other.example.org"):
            assert "saw" not in vm.run(f"timeout 3 busybox nc {other} 80 || true")
        assert "other.example.org" not in resolver.asked
        views = json.loads(host.run("vswitchctl acls --names --json"))
        host.run("systemctl restart vswitchctl")
        host.wait_for_service()
        for target in (*(view["answer"] for view in views if "." in view["answer"]), "a.example.net"):
            assert "saw" in vm.run(f"busybox nc {target} 80")
        assert "allowed by rule 1" in host.run("vswitchctl trace vm1 updates.example.org --tcp 80")


# test_host_unharmed.py checks the remedy for each firewall in every run.
@pytest.mark.parametrize("firewall", ["none", *for_soak(["ufw", "firewalld"])])
def test_a_vm_reaches_the_internet_and_is_reached(provider, hosts, firewall):
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), HYPERVISOR, package), plug_nic)
    host.write("/etc/systemd/network/10-eth0.network", NETWORK)
    host.write("/etc/libvirt/qemu.conf", QEMU_CONF)
    upload_image(host)
    host.run(f"""
        ssh-keygen -qN '' -t ed25519 -f ~/.ssh/id_ed25519; cp ~/.ssh/id_ed25519.pub ~/.ssh/authorized_keys
        systemctl enable --now ssh systemd-networkd; systemctl try-restart libvirtd
        {FIREWALLS[firewall]}
    """)
    until(lambda: ask(PROVIDER, HOST4, 22, seconds=1).startswith("SSH"), "the server is online")
    settings = host.run(SETTINGS)
    vm = Vm("vm1", host)
    hosts.callback(vm.close)
    with ssh_session(host) as check_session:
        if firewall == "none":
            host.install_package(previous_package())
        host.install_package(package)
        host.run("cd /root; " + block("sh", "vswitchctl init\n"))
        apply = block("sh", "vswitchctl apply topology.yaml --confirm").splitlines()[0]
        host.run(f"cd /root; {apply} --yes; vswitchctl confirm local")
        check_session()
        open_firewall(host, firewall)
        vm.create("--network network=vms")
        vm.attach_console(host)
        vm.request_lease()
        assert f"saw {HOST4}" in vm.run(f"busybox nc {FAR4} 80")

        text = host.run("cat /root/topology.yaml").replace("# forwards:", "forwards:")
        for line in re.findall(r"(?m)^    (?:subnets|gateway):.*", block("yaml", "name: rented\n")):
            text = re.sub(rf"(?m)^{line.partition(':')[0]}:.*", line, text)
        host.write("/root/topology.yaml", text)
        output = " ".join(host.run("vswitchctl apply /root/topology.yaml --yes 2>&1").split())
        assert "gained tcp 22 (IPv6): outside → vm1, also for VMs that join later" in output
        check_vm(host, vm)
        host.run("cd /var/tmp; apt install -y --reinstall ./" + package.name)
        host.wait_for_service()
        check_vm(host, vm)

    host.run("virsh destroy vm1")
    host.reboot()
    host.wait_for_service()
    until(lambda: host.succeeds("virsh start vm1"), "the VM's network exists")
    vm.attach_console(host)
    check_vm(host, vm)
    check_dns_rule(host, vm)
    host.run("vswitchctl status; virsh destroy vm1; virsh undefine vm1")
    with ssh_session(host):
        host.run("apt purge -y vswitchctl" if firewall == "ufw" else "vswitchctl destroy local --yes")
        until(lambda: host.run(SETTINGS) == settings, "the host has its former settings")
