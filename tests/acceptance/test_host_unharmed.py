"""Beside each firewall, a topology and the printed remedies change only what the file asks for."""

import re

import pytest

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.installed.borrowed_programs import borrowed_programs
from tests.support.scenarios.rented_server import FAR4, FAR6, HOST4, HOST6, PROVIDER, ROUTED, ask, serving
from tests.support.scenarios.used_host import (
    OFFICE4,
    PATHS_OF_THE_HOST,
    PATHS_OF_THE_VM,
    TOPOLOGY,
    foreign_forwarding,
    problems,
    record,
    reload_saved_ruleset,
    used_host,
)
from tests.support.waiting import until
from vswitchctl.drivers.host_firewall import bridge_remedy, describe_opening_ports, running_firewalls

stack = fresh_stack

NFTABLES = """
table inet filter {
    chain refuse { reject; }
    chain input {
        type filter hook input priority 0; policy drop
        ct state established,related accept; meta l4proto ipv6-icmp accept; iif lo accept; tcp dport 22 accept
    }
    chain forward { type filter hook forward priority 0; ct state established,related accept; jump refuse; }
}
"""
IPTABLES = """
for program in iptables ip6tables; do
    $program -P INPUT DROP
    $program -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
    $program -A INPUT -p ipv6-icmp -j ACCEPT
    $program -A INPUT -p tcp --dport 22 -j ACCEPT
    $program -A FORWARD -j REJECT
done
"""
WITH_FLOATING_IP = TOPOLOGY.replace("forwards:", f"floating: {{{ROUTED}: web2}}, forwards:") + (
    "  web2: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}\n"
)
FORWARD = PROVIDER, HOST4, 8080
ASKED_FOR = {
    (PROVIDER, ROUTED, 80): "web2 saw 203.0.113.1",
    ("web1", FAR4, 80): f"{PROVIDER} saw {HOST4}",
    ("web1", FAR6, 80): f"{PROVIDER} saw {HOST6}",
    FORWARD: "web1 saw 203.0.113.1",
}
RELOAD = {
    "iptables": "for name in iptables ip6tables; do $name-save >/saved; $name-restore </saved; done",
    "ufw": "ufw reload",
    "firewalld": "firewall-cmd --reload",
}


def start(firewall, programs):
    programs.callback(run, "nft", "flush", "ruleset")
    if firewall == "nftables":
        programs.write("/etc/nftables.conf", NFTABLES)
        programs.run("nft -f /etc/nftables.conf")
    elif firewall == "iptables":
        programs.run(IPTABLES)
    elif firewall == "ufw":
        programs.run("sed -i /^IPT_SYSCTL/d /etc/default/ufw; ufw allow 22/tcp; ufw --force enable")
    else:
        programs.write(
            "/etc/firewalld/zones/trusted.xml", '<zone target="ACCEPT"><interface name="eth1"/></zone>'
        )
        programs.start_bus()
        programs.start("firewalld --nofork --nopid")
        until(lambda: programs.succeeds("firewall-cmd --state"), "firewalld runs")


@pytest.fixture
def programs(tmp_path):
    with used_host(), foreign_forwarding(), borrowed_programs(tmp_path) as borrowed:
        yield borrowed


@pytest.mark.parametrize("firewall", ["nftables", "iptables", "ufw", "firewalld"])
def test_only_the_traffic_of_the_file_changes(stack, programs, tmp_path, firewall):
    def assert_open(expected, step):
        paths = *PATHS_OF_THE_HOST, *PATHS_OF_THE_VM, (PROVIDER, ROUTED, 80)
        until(lambda: record(*paths).items() >= expected.items(), f"the connections work {step}")
        assert record(*paths) == expected, step

    until(lambda: len(record(*PATHS_OF_THE_HOST)) == len(PATHS_OF_THE_HOST) - 1, "all is open at first")
    start(firewall, programs)
    before = record(*PATHS_OF_THE_HOST)
    assert (PROVIDER, HOST6, 22) in before and (PROVIDER, OFFICE4, 80) not in before

    (tmp_path / "t.yaml").write_text(WITH_FLOATING_IP)
    stack.call("apply", str(tmp_path / "t.yaml"), "--yes")
    (problem,) = until(lambda: problems(stack), "the firewall is reported")
    with serving("web1", "web2"):
        # firewalld accepts translated connections without a rule.
        forwarded = {FORWARD: ASKED_FOR[FORWARD]} if firewall == "firewalld" else {}
        assert_open(before | forwarded, "after the apply")
        notes, _, commands = problem["remedy"].partition(": ")
        assert "undo" in notes and re.search("To keep|permanent", notes)
        programs.run(commands)
        assert_open(before | ASKED_FOR, "after the remedy")
        until(lambda: not problems(stack), "the fault is gone")
        if firewall == "nftables":
            reload_saved_ruleset(tmp_path / "saved.conf")
        else:
            programs.run(RELOAD[firewall])
        assert_open(before | ASKED_FOR, "after a reload")
    stack.cli("down", "--purge")
    try:
        if firewall == "nftables":
            run("nft", "-f", str(tmp_path / "saved.conf"))
        assert record(*PATHS_OF_THE_HOST) == before
    finally:
        stack.cli("up")


@pytest.mark.parametrize("firewall", ["nftables", "iptables"])
def test_the_ports_of_the_cluster_open_for_one_host(programs, firewall):
    start(firewall, programs)
    before = record(*PATHS_OF_THE_HOST)
    remedy = describe_opening_ports("hv1", FAR4)
    assert f"runs {firewall}" in remedy
    with serving("/proc/self/ns/net", port=6643):
        assert not ask(PROVIDER, HOST4, 6643, source=FAR4, seconds=1)
        programs.run(remedy.partition(": ")[2])
        assert ask(PROVIDER, HOST4, 6643, source=FAR4)
        assert not ask(PROVIDER, HOST4, 6643, seconds=1)
    assert record(*PATHS_OF_THE_HOST) == before


def test_doctor_finds_the_wide_policy_and_a_bridge_stays_out_of_it(stack, programs):
    def findings():
        return [one for one in stack.json("doctor") if one["check"] == "firewall"]

    start("firewalld", programs)
    assert not findings()
    programs.write(
        "/etc/firewalld/policies/vswitchctl.xml",
        '<policy target="ACCEPT"><ingress-zone name="ANY"/><egress-zone name="trusted"/></policy>',
    )
    programs.run("firewall-cmd --reload")
    assert ask(PROVIDER, OFFICE4)
    (finding,) = findings()
    programs.run(finding["remedy"].partition(": ")[2])
    assert not ask(PROVIDER, OFFICE4, seconds=1) and not findings()

    programs.run("; ".join(bridge_remedy(running_firewalls(), "a.long-bridge-1", [4]).commands))
    assert programs.run("firewall-cmd --zone=trusted --list-interfaces").split() == ["eth1"]
