"""The copy of the firewall, and the walk through its chains, agree with real packets."""

import os
import socket
import subprocess
import tomllib
from contextlib import nullcontext, suppress
from ipaddress import ip_address, ip_interface
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.firewall_host import BRIDGE, EXIT_DEVICE, FOLDER, KINDS, OWN, PORTS, ROUTER, FirewallHost
from vswitchctl.drivers.bridged_drops.bridge import find_bypassed_rules
from vswitchctl.drivers.firewall_copy.constants import PUBLIC_ADDRESSES
from vswitchctl.drivers.firewall_copy.copy import Unknown
from vswitchctl.drivers.firewall_copy.questions import Entrance, RouterDrops, TakenPorts, WayOutOfSubnet, ask
from vswitchctl.drivers.host_firewall import exit_remedy, running_firewalls
from vswitchctl.errors import ApplyError

FORMS = tomllib.loads((FOLDER / "forms.toml").read_text())


@pytest.fixture
def firewall():
    with FirewallHost() as host:
        yield host


def ask_ports(address):
    ranges = [range(port, port + 1) for port in PORTS]
    entrances = (Entrance("eth0", ip_address(address), kind, ports) for kind in KINDS for ports in ranges)
    return ask(TakenPorts(tuple(entrances)))


def ask_router(version, device="exit-test", forwards=()):
    host = ip_interface(EXIT_DEVICE[version])
    return ask(
        RouterDrops(device, host, ip_address(ROUTER[version]), True, PUBLIC_ADDRESSES[version], forwards)
    )


def ask_nat(version):
    return ask(WayOutOfSubnet("virbr0", ip_interface(BRIDGE[version])), is_periodic=True)


def walk():
    return find_bypassed_rules("virbr0", (), frozenset({"vnet1", "vnet2"})).drops


@pytest.mark.parametrize("name", FORMS)
def test_the_answers_are_those_of_real_packets(firewall, name):
    form = FORMS[name]
    firewall.load(form["rules"])

    def asking(question):
        return suppress(Unknown) if question in form.get("unknown", ()) else nullcontext()

    for version in (4, 6):
        taken = firewall.list_taken_ports(version)
        for address in OWN[version]:
            with asking("ports"):
                answer = ask_ports(address)
                assert {(address, *port) for port in answer.ports} == {
                    one for one in taken if one[0] == address
                }
                assert bool(answer.rule) == bool(answer.ports)
        with asking("router"):
            assert bool(ask_router(version)) == firewall.drops_router(version), f"IPv{version}"
        with asking("nat"):
            way = ask_nat(version)
            is_masqueraded = firewall.masquerades_vms(version)
            assert is_masqueraded in (None, way.is_masqueraded), f"IPv{version}"
            assert is_masqueraded is None or not way.drops
    try:
        is_reported = bool(walk())
    except ApplyError:  # An adoption needs consent for that too.
        is_reported = True
    if firewall.drops_between_vms():
        assert is_reported
    elif not form.get("false_alarm"):
        assert not is_reported


@pytest.mark.ci
@pytest.mark.parametrize(
    ("name", "named"),
    [
        ("ufw", "the policy of chain ip filter FORWARD"),
        ("ufw-in-iptables-legacy", "the policy of chain ip filter FORWARD of iptables-legacy"),
        (
            "firewalld-without-a-bound-device",
            "the rule 'reject with icmpx admin-prohibited' in chain inet firewalld filter_FWD_public",
        ),
        ("accepted-in-only-one-table", "the rule 'oifname \"eth0\" reject' in chain ip own through"),
        ("dropped-at-ingress", "the rule 'tcp sport 443 drop' in chain netdev own in"),
    ],
)
def test_the_dropping_rule_is_named_before_the_router_exists(firewall, name, named):
    run("ip", "link", "delete", "exit-test")
    firewall.load(FORMS[name]["rules"])
    assert list(map(str, ask_router(4))) == [named]


def test_the_remedy_opens_every_chain_that_drops(firewall):
    firewall.load(FORMS["accepted-in-only-one-table"]["rules"])
    firewall.load("iptables-legacy -N OWN; iptables-legacy -A FORWARD -j OWN; iptables-legacy -A OWN -j DROP")
    drops = ask_router(4)
    assert len(drops) == 2
    firewall.load("; ".join(exit_remedy(running_firewalls(), "exit-test", [4], drops).commands))
    assert not firewall.drops_router(4)
    assert not ask_router(4)


def test_a_dropped_connection_to_a_forward_is_found(firewall):
    firewall.load(FORMS["router-accepted-by-subnet"]["rules"])
    forwards = (Entrance("eth0", ip_address(OWN[4][0]), "udp", range(53, 54)),)
    assert list(map(str, ask_router(4, forwards=forwards))) == ["the policy of chain inet own through"]
    run("nft", "add rule inet own through ct status dnat accept")
    assert not ask_router(4, forwards=forwards)


@pytest.mark.parametrize("is_masqueraded", [True, False])
def test_nat_is_found_behind_a_filter(firewall, is_masqueraded):
    firewall.load("load libvirt-nat" if is_masqueraded else "")
    run("iptables", "-I", "FORWARD", "-p", "tcp", "-j", "REJECT")
    assert ask_nat(4).is_masqueraded == is_masqueraded


def test_a_drop_in_the_bridge_is_named_and_does_not_hide_the_nat(firewall):
    firewall.load("load libvirt-nat; ebtables -t nat -A PREROUTING -p ipv4 --ip-proto tcp -j DROP")
    run("nft", "table bridge own { chain in { type filter hook input priority 0; policy drop; }; }")
    way = ask_nat(4)
    assert way.is_masqueraded
    assert [str(drop.chain) for drop in way.drops] == ["bridge nat PREROUTING", "bridge own in"]


def test_a_route_with_several_next_hops_and_a_routing_rule_are_copied(firewall):
    firewall.load("""
        ip link add wg0 up type veth peer name wg1; ip link set wg1 up; ip address add 10.8.0.2/24 dev wg0
        ip route add default table 7 nexthop via 10.8.0.1 nexthop via 10.9.0.1 dev wg0 onlink
        iptables -t nat -A POSTROUTING -o wg0 -j MASQUERADE""")
    assert not ask_nat(4).is_masqueraded
    run("ip", "rule", "add", "iif", "virbr0", "table", "7")
    assert ask_nat(4).is_masqueraded


@pytest.mark.ci
def test_a_question_leaves_the_host_as_it_was(firewall):
    firewall.load("load libvirt-nat; load podman; iptables-legacy -A FORWARD -m recent --set -j ACCEPT")

    def read_host():
        commands = "nft list tables; nft list ruleset ip; ip -4 route; ip rule; cat /proc/net/xt_recent/*"
        return run("sh", "-ec", commands), socket.if_nameindex(), len(list(Path("/proc/self/fd").iterdir()))

    before = read_host()
    assert ask_ports(OWN[4][0]).ports
    assert ask_nat(4).is_masqueraded
    assert read_host() == before


@pytest.mark.ci
def test_an_answer_is_kept_without_running_a_program_until_a_rule_changes(firewall, monkeypatch):
    firewall.load("load libvirt-nat")
    assert ask_nat(4).is_masqueraded
    assert not walk()
    assert firewall.masquerades_vms(4)
    with monkeypatch.context() as idle:
        idle.delattr(subprocess, "run")
        assert ask_nat(4).is_masqueraded
        assert not walk()
    run("iptables", "-t", "nat", "-F")
    assert not ask_nat(4).is_masqueraded
    run("iptables-legacy", "-t", "nat", "-A", "POSTROUTING", "-j", "MASQUERADE")
    assert ask_nat(4).is_masqueraded


def test_a_changed_ipset_changes_the_answer(firewall):
    firewall.load(FORMS["ports-in-an-ipset"]["rules"])
    assert ask_ports(OWN[4][0]).ports == (("tcp", 80), ("tcp", 8080))
    firewall.load("ipset del web 80; ipset add web 22")
    assert ask_ports(OWN[4][0]).ports == (("tcp", 22), ("tcp", 8080))


def test_rules_that_do_not_load_give_no_answer(firewall, monkeypatch, tmp_path):
    firewall.load("load podman")
    (tmp_path / "iptables-nft-restore").write_text("#!/bin/sh\necho no memory >&2; exit 1")
    (tmp_path / "iptables-nft-restore").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with pytest.raises(Unknown, match="iptables-nft-restore failed: no memory"):
        ask_ports(OWN[4][0])


def test_a_rule_that_the_copy_cannot_reproduce_counts_only_for_the_packets_that_meet_it(firewall):
    firewall.load("iptables -A FORWARD -i wg0 -j NFQUEUE; iptables -A INPUT -m socket -j ACCEPT")
    assert ask_router(4) == ()
    firewall.load("iptables -A FORWARD -o eth0 -j NFQUEUE --queue-bypass")
    with pytest.raises(Unknown, match=r"-o eth0 -j NFQUEUE .* in chain ip filter FORWARD"):
        ask_router(4)


def test_without_br_netfilter_only_the_rules_for_bridges_count(firewall):
    firewall.load(FORMS["vms-apart-by-address"]["rules"])
    firewall.load(FORMS["vms-apart-by-mac-address"]["rules"])
    assert [str(one.chain) for one in walk()] == ["bridge own through", "ip filter FORWARD"]
    run("sysctl", "net.bridge.bridge-nf-call-iptables=0")
    assert [str(one.chain) for one in walk()] == ["bridge own through"]


@pytest.mark.parametrize(
    ("group", "rule"),
    [
        ("224.0.0.1", "iptables -I FORWARD -s 192.168.122.11 -d 224.0.0.0/4 -j DROP"),
        ("255.255.255.255", "nft add rule bridge own through ip daddr @groups drop"),
        ("ff02::1", "nft add rule bridge own through ip6 daddr ff00::/8 drop"),
    ],
)
def test_a_rule_against_multicast_between_the_vms_is_reported(firewall, group, rule):
    firewall.load("""
        load libvirt-nat; iptables -I FORWARD -s 224.0.0.0/4 -j DROP
        nft 'table bridge own { set groups { type ipv4_addr; elements = { 255.255.255.255 }; }
            chain through { type filter hook forward priority 0; ip saddr @groups drop; }; }'""")
    assert not firewall.drops_to_group(group)
    assert not walk()
    firewall.load(rule)
    assert firewall.drops_to_group(group)
    assert walk()


def test_a_chains_digest_follows_only_the_rules_for_the_vms(firewall):
    firewall.load(FORMS["vms-apart-by-a-set"]["rules"])
    before = walk()
    assert firewall.drops_between_vms()
    firewall.load("nft add rule inet own through iifname eth9 drop")
    firewall.load("nft add element inet own apart '{ 10.0.0.1 . 10.0.0.2 }'")
    assert walk() == before
    firewall.load("nft add element inet own apart '{ 192.168.122.11 . 192.168.122.13 }'")
    assert walk() != before
