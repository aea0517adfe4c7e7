"""An adoption does not silently void the rules of the host's firewall, nor overlook the loss of its NAT."""

import re

import pytest

from tests.support.vms.adoption import GATEWAY, reaches, start_default
from tests.support.vms.hypervisor import Nic
from tests.support.waiting import until

pytestmark = pytest.mark.userspace_only  # User Mode Linux has no iptables.

WEB, LAB = "192.168.122.20", "192.168.122.21"
MACS = {"web": "52:54:00:aa:00:01", "lab": "52:54:00:aa:00:02"}
DEFAULT = f"""
<network><name>default</name><forward mode='nat'/><bridge name='virbr0' stp='off'/>
<ip address='{GATEWAY}' prefix='24'><dhcp><range start='192.168.122.100' end='192.168.122.109'/>
<host mac='{MACS["web"]}' ip='{WEB}'/><host mac='{MACS["lab"]}' ip='{LAB}'/></dhcp></ip></network>
"""
BY_MAC = f"""
table bridge own {{ chain apart {{ type filter hook forward priority 0; ether saddr {MACS["lab"]} drop; }}; }}
"""


@pytest.fixture
def file(host):
    start_default(host, DEFAULT)
    host.run("sysctl", "net.bridge.bridge-nf-call-iptables=1")
    return host.directory / "adopted.yaml"


def refusal(stack, *arguments):
    done = stack.call(*map(str, arguments), "--yes")
    assert done.returncode == 1, done
    assert not stack.json("show", "topologies")
    return " ".join(done.stderr.split())


def list_problems(stack):
    return " ".join(f"{one['reason']}. {one['remedy']}" for one in stack.get("/status")["problems"])


def test_two_vms_stay_apart_if_the_owner_follows_the_remedy(host, stack, file):
    for name, mac in MACS.items():
        host.define(name, Nic(mac, "dhcp", "network", "default"))
    web, lab = map(host.boot, MACS)
    reaches(web, GATEWAY)
    reaches(lab, WEB)
    host.run("iptables", "-I", "FORWARD", "-s", LAB, "-d", WEB, "-j", "DROP")
    for command in (("adopt", "default", "--output", file), ("apply", file)):
        said = refusal(stack, *command)
        assert "in chain ip filter FORWARD" in said
        assert "First write those rules as ACLs" in said
        assert not lab.succeeds(f"ping -c1 -W1 {WEB}")
    denial = f"  - {{direction: in, from: {LAB}/32, action: deny}}\n"
    file.write_text(
        re.sub(
            r"\n  vms:\n( *)- ",
            lambda found: f"\n  vms:\n{found[1]}{denial.lstrip()}{found[1]}- ",
            file.read_text(),
        )
    )
    stack.cli("apply", str(file), "--yes", "--accept", "firewall-bypassed")
    reaches(lab, GATEWAY)
    assert not lab.succeeds(f"ping -c1 -W1 {WEB}")
    assert "in chain ip filter FORWARD" in list_problems(stack)
    host.run("iptables", "-D", "FORWARD", "1")
    until(lambda: not list_problems(stack), "the problem ends with the rule")


def test_a_written_file_needs_consent_for_a_rule_of_the_bridge_or_for_a_port(host, stack, file):
    host.run("sysctl", "net.bridge.bridge-nf-call-iptables=0")
    host.run("nft", BY_MAC)
    assert "in chain bridge own apart" in refusal(stack, "adopt", "default", "--output", file)
    host.run("nft", "delete table bridge own")
    host.run("iptables", "-I", "INPUT", "-m", "physdev", "--physdev-in", "vnet+", "-j", "DROP")
    assert "by the bridge port 'vnet*' in chain ip filter INPUT" in refusal(stack, "apply", file)


def test_the_vms_of_a_plain_linux_bridge_need_consent_too(host, stack, file):
    host.run("ip", "link", "add", "br0", "up", "type", "bridge")
    host.define("lab", Nic(MACS["lab"], "192.0.2.50/24", "bridge", "br0"))
    until(lambda: "lab" in stack.cli("vm", "list"), "the daemon knows the VM")
    host.run("iptables", "-I", "FORWARD", "-i", "br0", "-s", "10.7.0.5", "-j", "DROP")
    assert "VMs of br0 in chain ip filter FORWARD" in refusal(stack, "adopt", "br0", "--output", file)
    stack.cli("apply", str(file), "--yes", "--accept", "firewall-bypassed")
    assert "VMs of br0 in chain ip filter FORWARD" in list_problems(stack)


def test_a_further_vm_of_a_linux_bridge_needs_consent_for_its_rules(host, stack, file):
    host.run("ip", "link", "add", "br0", "up", "type", "bridge")
    host.define("web", Nic(MACS["web"], "10.7.0.4/24", "bridge", "br0"))
    until(lambda: "web" in stack.cli("vm", "list"), "the daemon knows the VM")
    stack.cli("adopt", "br0", "--yes", "--output", str(file))
    host.define("lab", Nic(MACS["lab"], "10.7.0.5/24", "bridge", "br0", extra="<target dev='lab0'/>"))
    until(lambda: "lab" in stack.cli("vm", "list"), "the daemon knows the later VM")
    host.run("iptables", "-I", "FORWARD", "-m", "physdev", "--physdev-in", "lab0", "-j", "DROP")
    node = (
        f"lab: {{kind: vm, domain: lab, bridge: ovs-br0, interfaces: {{'{MACS['lab']}': {{network: br0}}}}}}"
    )
    file.write_text(file.read_text().replace("\nnodes:\n", f"\nnodes:\n  {node}\n"))
    done = stack.call("apply", str(file), "--yes")
    assert done.returncode == 1 and "firewall-bypassed" in done.stderr, done
    stack.cli("apply", str(file), "--yes", "--accept", "firewall-bypassed")
    stack.cli("acl", "add", "br0", "vms", "--from", "any", "--tcp", "23", "--action", "deny")


def test_a_later_rule_is_a_problem_until_it_is_accepted_and_again_when_its_chain_changes(host, stack, file):
    stack.cli("adopt", "default", "--yes", "--output", str(file))
    assert not list_problems(stack)
    host.run("iptables", "-I", "FORWARD", "-s", LAB, "-d", WEB, "-j", "DROP")
    until(lambda: "in chain ip filter FORWARD" in list_problems(stack), "status reports the rule")
    command = re.search(r"run: vswitchctl (.*)", list_problems(stack))[1]
    stack.cli("acl", "add", "default", "vms", "--from", f"{LAB}/32", "--action", "deny")
    stack.cli(*command.split())
    until(lambda: not list_problems(stack), "the problem is accepted")
    host.run("iptables", "-I", "FORWARD", "-i", "eth9", "-j", "DROP")
    assert "firewall-bypassed" in stack.cli("warning", "list")
    assert [
        one["state"] for one in stack.json("warning", "list")["warnings"] if "bypassed" in one["code"]
    ] == ["accepted"]
    host.run("iptables", "-I", "FORWARD", "-s", WEB, "-d", LAB, "-j", "REJECT")
    until(lambda: "in chain ip filter FORWARD" in list_problems(stack), "status reports the new rule")


def test_a_masquerade_rule_for_other_packets_does_not_hide_the_lost_nat(host, stack, file):
    stack.cli("adopt", "default", "--yes", "--output", str(file))
    masquerade = ["iptables", "-t", "nat", "-A", "POSTROUTING", "-j", "MASQUERADE"]
    host.run("nft", "flush ruleset")
    host.run(*masquerade, "-m", "mark", "--mark", "7")
    until(lambda: "NAT rules are missing" in list_problems(stack), "status reports the lost NAT")
    host.run(*masquerade)
    until(lambda: not list_problems(stack), "the owner's own NAT counts")
    host.run("iptables", "-I", "FORWARD", "-o", "eth0", "-j", "NFQUEUE", "--queue-bypass")
    assert "unknown whether network default has its NAT" in " ".join(stack.cli("status").split())
