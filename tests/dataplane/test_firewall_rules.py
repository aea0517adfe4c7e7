"""What the daemon reads from the real rules of nftables and iptables."""

import os
from ipaddress import ip_address, ip_interface
from itertools import product
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.samples.adoption import DEFAULT
from vswitchctl.drivers import bridge_rules
from vswitchctl.drivers.bridge_rules import find_bridge_rule, find_rule_for_ports
from vswitchctl.drivers.bridged_drops.bridge import find_bypassed_rules
from vswitchctl.drivers.firewall_chains import find_dropping_chains
from vswitchctl.drivers.firewall_copy.questions import Entrance, LeadsBack, TakenPorts, ask
from vswitchctl.errors import UserError
from vswitchctl.features.adoption import draft
from vswitchctl.features.adoption.candidates import Candidate
from vswitchctl.model.state.host_network import HostNetwork
from vswitchctl.model.state.resources import Device
from vswitchctl.runtime.memo import clear_function_caches

pytestmark = pytest.mark.ci

DNAT = "-p tcp --dport 8080 -j DNAT --to 192.168.122.20:80"
NFT_DNAT = "tcp dport 8080 dnat to 192.168.122.20:80"
ALL = "-j DNAT --to 192.168.122.20"
NFT_ALL = "dnat to 192.168.122.20"
ALL_BUT_SSH = {"tcp 80", "udp 22", "udp 80"}
ALL_PORTS = {"tcp 22", *ALL_BUT_SSH}
SUB = "chain sub { dnat to 192.168.122.20; };"
PORT_MAP = "map to {{ type inet_service : ipv4_addr; elements = {{ 8080 : {} }}; }};"


@pytest.fixture(autouse=True)
def empty_firewall():
    """Use a new namespace, because a table of iptables-legacy cannot be deleted."""
    with Path("/proc/thread-self/ns/net").open() as original:
        os.unshare(os.CLONE_NEWNET)
        clear_function_caches()
        yield
        os.setns(original.fileno(), os.CLONE_NEWNET)


@pytest.fixture
def devices():
    for name, address in (
        ("eth0", "192.0.2.1/24"),
        ("eth1", "198.51.100.1/24"),
        ("virbr0", "192.168.122.1/24"),
    ):
        run("sh", "-ec", f"ip link add {name} up type bridge; ip address add {address} dev {name}")


def list_taken(ports, addresses=("192.0.2.1",), devices=("eth0",)):
    choices = product(devices, map(ip_address, addresses), ("tcp", "udp"), ports)
    entrances = tuple(Entrance(*choice) for choice in choices)
    return {f"{protocol} {port}" for protocol, port in ask(TakenPorts(entrances)).ports}


def iptables(*rules, table="filter"):
    commands = [f"iptables -t {table} -N {name}" for name in ("SUB", "DEEP")]
    commands += [f"iptables -t {table} -A {rule}" for rule in rules]
    return "; ".join(commands)


def nat(*rules):
    return iptables(*rules, table="nat")


def named(kind, element):
    return f"set named {{ type {kind}; elements = {{ {element} }}; }};"


def nft_nat(rule, more="", family="ip"):
    chain = f"chain in {{ type nat hook prerouting priority -100; {rule}; }}"
    return f"nft 'table {family} own {{ {more} {chain}; }}'"


def nft_bridge(rule, more=""):
    return f"nft 'table bridge own {{ {more} chain in {{ type filter hook input priority 0; {rule}; }}; }}'"


@pytest.mark.parametrize(
    ("rules", "leads_back"),
    [
        (nat(f"PREROUTING {DNAT}"), True),
        (nat(f"PREROUTING -i virbr+ {DNAT}"), True),
        (nat(f"PREROUTING ! -i eth0 {DNAT}"), True),
        (nat(f"PREROUTING ! -s 192.168.122.0/25 {DNAT}"), True),
        (nat(f"PREROUTING -m comment --comment 'not -i eth0' {DNAT}"), True),
        (nat("PREROUTING -i eth0 -j SUB", "PREROUTING -g SUB", "SUB -j DEEP", f"DEEP {DNAT}"), True),
        (nat(f"PREROUTING -i eth0 {DNAT}"), False),
        (nat(f"PREROUTING ! -i virbr0 {DNAT}"), False),
        (nat(f"PREROUTING ! -s 192.168.0.0/16 {DNAT}"), False),
        (nat("PREROUTING -i eth0 -j SUB", "SUB -j DEEP", f"DEEP {DNAT}"), False),
        (nat(f"OUTPUT {DNAT}"), False),
        (nat(f"PREROUTING -s 203.0.113.0/24 {DNAT}"), False),
        (nat(f"PREROUTING -s 192.168.122.7 {DNAT}"), True),
        (nat("PREROUTING -j SUB", "SUB -i virbr0 -j RETURN", "SUB -j DEEP", f"DEEP {DNAT}"), False),
        (nat("PREROUTING -j SUB", f"SUB {DNAT}", "SUB -i virbr0 -j RETURN"), True),
        (nat("PREROUTING -j SUB", "SUB -i virbr0 -p udp -j RETURN", f"SUB {DNAT}"), True),
        (nft_nat(f"iifname virbr0 counter return; {NFT_DNAT}"), False),
        (nft_nat(f"iifname virbr0 udp dport 53 return; {NFT_DNAT}"), True),
        (nft_nat(f"ip saddr {{ 203.0.113.1, 10.0.0.0/8 }} {NFT_DNAT}"), False),
        (nft_nat(f"ip saddr 192.168.122.5-192.168.122.9 {NFT_DNAT}"), True),
        (
            nft_nat(
                "iifname vmap { virbr0 : jump sub }; iifname eth9 jump sub", f"chain sub {{ {NFT_DNAT}; }};"
            ),
            True,
        ),
        (nft_nat(f"iifname @ins {NFT_DNAT}", "set ins { type ifname; elements = { virbr0 }; };"), True),
        (nft_nat(f"ip daddr 192.0.2.1 jump {{ {NFT_DNAT}; }}"), True),
        (nft_nat("jump sub", f"chain sub {{ {NFT_DNAT}; }};"), True),
        (nft_nat("iifname eth0 jump sub", f"chain sub {{ {NFT_DNAT}; }};"), False),
        (nft_nat(f"iifname != {{ virbr0, virbr1 }} {NFT_DNAT}"), False),
        (nft_nat(f"ip saddr != 192.168.122.0/24 {NFT_DNAT}"), False),
        (nft_nat(f"ip saddr 10.0.0.5-10.0.0.9 {NFT_DNAT}"), False),
        (nft_nat(f"ip saddr @named {NFT_DNAT}", named("ipv4_addr", "192.168.122.5")), True),
        (nat("PREROUTING -s 203.0.113.0/24 -j SUB", f"SUB {DNAT}"), False),
        (nft_nat("iifname vmap { wg0 : jump sub }", SUB), False),
        (nft_nat("dnat to tcp dport map @to", PORT_MAP.format("192.168.122.20")), True),
        (nft_nat("dnat to tcp dport map @to", PORT_MAP.format("10.0.0.1")), False),
        (nft_nat("dnat to numgen inc mod 2 map { 0 : 10.0.0.1, 1 : 192.168.122.20 }"), True),
    ],
)
def test_a_dnat_rule_counts_only_if_the_packets_of_the_bridge_can_reach_it(devices, rules, leads_back):
    run("sh", "-ec", rules)
    assert ask(LeadsBack("virbr0", ip_interface("192.168.122.1/24"))) == leads_back


@pytest.mark.parametrize(
    ("rules", "ports"),
    [
        (nat(f"PREROUTING {DNAT}"), {"tcp 8080"}),
        (
            nat("PREROUTING -p udp --dport 53 -j SUB", "SUB -j DEEP", "DEEP -p udp -j DNAT --to :54"),
            {"udp 53"},
        ),
        (nat("PREROUTING -d 10.96.0.1 -j SUB", f"SUB {DNAT}"), set()),
        (nft_nat("dnat ip to tcp dport map { 8080 : 192.168.122.20 . 80 }"), {"tcp 8080"}),
        (nft_nat("dnat to udp dport map { 7-8 comment old : 192.168.122.20 }"), {"udp 7", "udp 8"}),
        (nft_nat("dnat to tcp dport map @to", PORT_MAP.format("10.0.0.1")), {"tcp 8080"}),
        (
            nft_nat(
                "dnat to ip daddr . tcp dport map { 192.0.2.1 . 1 : 10.0.0.1, 192.0.2.2 . 2 : 10.0.0.1 }"
            ),
            {"tcp 1"},
        ),
        (nft_nat("tcp dport vmap { 8080 : jump sub, 22 : accept }", SUB), {"tcp 8080"}),
        (nft_nat("tcp dport 8080 jump sub; tcp dport 8081 goto sub", SUB), {"tcp 8080", "tcp 8081"}),
        (
            nft_nat(
                "tcp dport @web jump sub", f"set web {{ type inet_service; elements = {{ 80 }}; }}; {SUB}"
            ),
            {"tcp 80"},
        ),
        (nft_nat("tcp dport @web jump sub", f"set web {{ type inet_service; }}; {SUB}"), set()),
        (nft_nat(f"ip daddr @named {NFT_DNAT}", named("ipv4_addr", "192.0.2.1")), {"tcp 8080"}),
        (nft_nat(f"ip daddr @named {NFT_DNAT}", named("ipv4_addr", "192.0.2.2")), set()),
        (nft_nat(f"iifname @named {NFT_DNAT}", named("ifname", "eth0")), {"tcp 8080"}),
        (nft_nat(f"iifname @named {NFT_DNAT}", named("ifname", "wg0")), set()),
        (nft_nat(f"iifname != @named {NFT_DNAT}", named("ifname", "eth0")), set()),
        (nft_nat(f"iifname @none {NFT_DNAT}", "set none { type ifname; };"), set()),
        (nft_nat("meta l4proto @named th dport 53 jump sub", named("inet_proto", "udp") + SUB), {"udp 53"}),
        (nft_nat("ip daddr . tcp dport { 192.0.2.1 . 8080 } jump sub", SUB), {"tcp 8080"}),
        (nft_nat("ip daddr . tcp dport { 192.0.2.1 . 90, 192.0.2.2 . 80 } jump sub", SUB), {"tcp 90"}),
        (nft_nat(f"ip daddr . tcp dport != {{ 192.0.2.1 . 22 }} {NFT_DNAT}"), {"tcp 8080"}),
        (
            nft_nat(
                "ip saddr . tcp dport @named jump sub",
                named("ipv4_addr . inet_service", "10.0.0.1 . 80") + SUB,
            ),
            {"tcp 80"},
        ),
        (nft_nat(f"ip daddr 192.0.2.1-192.0.2.6 {NFT_DNAT}"), {"tcp 8080"}),
        (nft_nat(f"ip daddr 192.0.2.2-192.0.2.6 {NFT_DNAT}"), set()),
        (nft_nat(f"ip daddr != {{ 192.0.2.1-192.0.2.6, 10.0.0.1 }} {NFT_DNAT}"), set()),
        (nft_nat("meta nfproto != ipv4 tcp dport 8080 redirect to 80", family="inet"), set()),
        (nft_nat("ip protocol . th dport { tcp . 80, udp . 53 } jump sub", SUB), {"tcp 80", "udp 53"}),
        (nft_nat("ip daddr != 192.0.2.1 tcp dport 8080 jump sub", SUB), set()),
        (nat(f"PREROUTING ! -d 192.0.2.0/24 {DNAT}"), set()),
        (nft_nat("tcp dport 8080 dnat ip to 10.0.0.1", family="inet"), {"tcp 8080"}),
        (nft_nat("tcp dport 8080 dnat ip6 to fd00::5", family="inet"), set()),
        (nft_nat("meta nfproto ipv6 tcp dport 8080 redirect to 80", family="inet"), set()),
        (nft_nat("ip6 daddr fd00::1 tcp dport 8080 redirect to 80", family="inet"), set()),
        (nft_nat("meta l4proto { tcp, udp } th dport 53 jump sub", SUB), {"tcp 53", "udp 53"}),
        (nft_nat("meta l4proto { udp, sctp } th dport 53 jump sub", SUB), {"udp 53"}),
        (nft_nat("iifname vmap { wg0 : jump sub }", f"chain sub {{ {NFT_DNAT}; }};"), set()),
    ],
)
def test_a_forwarded_port_is_found_on_the_way_to_a_dnat_rule_and_in_its_map(devices, rules, ports):
    run("sh", "-ec", rules)
    assert list_taken([range(1, 65536)]) == ports


@pytest.mark.parametrize(
    ("rules", "ports"),
    [
        (nft_nat(f"ip daddr 192.0.2.1 counter {NFT_ALL}"), {"tcp 22", "tcp 80", "udp 22", "udp 80"}),
        (nft_nat(f"iifname eth0 tcp dport != {{ 21-22, 443 }} {NFT_ALL}"), {"tcp 80"}),
        (nft_nat("ip protocol udp jump sub", SUB), {"udp 22", "udp 80"}),
        (nft_nat("tcp dport != 22 jump sub", SUB), {"tcp 80"}),
        (nat(f"PREROUTING -i eth0 -p tcp ! --dport 22 {ALL}"), {"tcp 80"}),
        (nat("PREROUTING -p udp -m multiport ! --dports 7,80:90 -j SUB", f"SUB {ALL}"), {"udp 22"}),
        (nat(f"PREROUTING -d 192.0.2.2 {ALL}"), set()),
        (nat(f"PREROUTING -p icmp {ALL}"), set()),
        (nat(f"PREROUTING -m mark --mark 7 {ALL}"), set()),
        (nat("PREROUTING -m mark --mark 7 -j SUB", f"SUB {ALL}"), set()),
        (nat("PREROUTING -i eth0 -p tcp --dport 22 -j ACCEPT", f"PREROUTING {ALL}"), ALL_BUT_SSH),
        (
            nat("PREROUTING -i wg0 -p tcp --dport 80 -j ACCEPT", f"PREROUTING -p tcp {ALL}"),
            {"tcp 22", "tcp 80"},
        ),
        (nat("PREROUTING -p icmp -j ACCEPT", f"PREROUTING -p udp {ALL}"), {"udp 22", "udp 80"}),
        (nft_nat(f"ip protocol icmp accept; ip protocol udp {NFT_ALL}"), {"udp 22", "udp 80"}),
        (
            nat("PREROUTING -s 10.0.0.7 -p tcp --dport 22 -j ACCEPT", f"PREROUTING -p tcp {ALL}"),
            {"tcp 22", "tcp 80"},
        ),
        (nft_nat(f"icmp type echo-request accept; ip protocol udp {NFT_ALL}"), {"udp 22", "udp 80"}),
        (nat("PREROUTING -s 10.0.0.7 -j ACCEPT", f"PREROUTING -p udp {ALL}"), {"udp 22", "udp 80"}),
        (
            nat("PREROUTING -p tcp --dport 22 -m conntrack --ctstate NEW -j RETURN", f"PREROUTING {ALL}"),
            ALL_BUT_SSH,
        ),
        (
            nat("PREROUTING -p tcp -m state --state NEW --dport 22 -j RETURN", f"PREROUTING {ALL}"),
            ALL_BUT_SSH,
        ),
        (nft_nat(f"tcp dport 22 ct state new return; {NFT_ALL}"), ALL_BUT_SSH),
        (nat("PREROUTING -m mark --mark 7 -j RETURN", f"PREROUTING {ALL}"), ALL_PORTS),
        (nat("PREROUTING -p tcp --dport 22 -j RETURN", f"PREROUTING -p tcp --dport 1:99 {ALL}"), {"tcp 80"}),
        (nat(f"PREROUTING -p tcp ! --dport 22 -m multiport ! --dports 80,443 {ALL}"), set()),
        (nat(f"PREROUTING -p udp -m addrtype --dst-type LOCAL {ALL}"), {"udp 22", "udp 80"}),
        (nft_nat(f"tcp dport 1-99 tcp dport != 22 {NFT_ALL}"), {"tcp 80"}),
        (nft_nat(f"tcp dport != 22 tcp dport != 80 {NFT_ALL}"), set()),
        (nft_nat(f"fib daddr type local ip protocol udp {NFT_ALL}"), {"udp 22", "udp 80"}),
        (nft_nat(f"meta l4proto {{ tcp, udp }} th dport != 22 {NFT_ALL}"), {"tcp 80", "udp 80"}),
        (nft_nat(f"tcp dport vmap {{ 22 : accept }}; {NFT_ALL}"), ALL_BUT_SSH),
        (nft_nat(f"tcp dport != 22 accept; {NFT_ALL}"), {"tcp 22", "udp 22", "udp 80"}),
        (nat("OUTPUT -j SUB", f"SUB {ALL}"), set()),
        (nft_nat(f"tcp dport 22 accept; {NFT_ALL}"), ALL_BUT_SSH),
        (nft_nat(f"meta mark 7 {NFT_ALL}"), set()),
        (nft_nat(f"tcp dport > 1000 {NFT_ALL}"), set()),
        (nft_nat(f"ip saddr 10.0.0.7 {NFT_ALL}"), ALL_PORTS),
        (nft_nat("counter", SUB), set()),
    ],
)
def test_a_rule_without_a_port_takes_the_ports_that_reach_it(devices, rules, ports):
    run("sh", "-ec", rules)
    assert list_taken([range(22, 23), range(80, 81)]) == ports


def test_an_exemption_holds_only_for_its_own_address_and_device(devices):
    run(
        "sh",
        "-ec",
        nat("PREROUTING -d 192.0.2.2 -i eth0 -p tcp --dport 8080 -j RETURN", f"PREROUTING {DNAT}"),
    )

    def is_forwarded(addresses, devices):
        return bool(list_taken([range(8080, 8081)], addresses, devices))

    assert not is_forwarded(["192.0.2.2"], ["eth0"])
    assert is_forwarded(["192.0.2.1", "192.0.2.2"], ["eth0"])
    assert is_forwarded(["192.0.2.2"], ["eth0", "eth1"])


@pytest.mark.parametrize(
    ("rule", "is_skipped"),
    [
        ("-m physdev --physdev-is-in -j DROP", True),
        ("-m physdev --physdev-in link0 -j DROP", True),
        ("-m physdev --physdev-out li+ --physdev-is-bridged -j REJECT", True),
        ("-m physdev ! --physdev-in vnet3 -j DROP", True),
        ("-m physdev ! --physdev-is-in -j ACCEPT", True),
        ("-m physdev --physdev-is-in -j ACCEPT", True),
        ("-m physdev ! --physdev-is-bridged -j ACCEPT", True),
        ("-m physdev --physdev-is-bridged -j ACCEPT", False),
        ("-m physdev --physdev-is-bridged -m comment --comment vms -j ACCEPT", False),
        ("""-m physdev --physdev-is-bridged -m comment --comment 'the "VMs"' -j ACCEPT""", False),
        ("-m physdev --physdev-in vnet3 -g SUB", False),
        ("-m physdev --physdev-out vnet+ --physdev-is-bridged -g SUB", True),
        ("-i virbr0 -j DROP", False),
    ],
)
def test_only_a_physdev_rule_that_may_judge_the_links_packets_counts(rule, is_skipped):
    run("sh", "-ec", iptables(f"FORWARD {rule}"))
    assert find_bridge_rule("link0") == (("ip", "filter", "FORWARD") if is_skipped else None)


@pytest.mark.parametrize(
    ("rules", "pattern"),
    [
        (iptables("INPUT -m physdev --physdev-in vnet+ -j ACCEPT"), "vnet*"),
        (iptables("SUB -i virbr0 -m physdev ! --physdev-in vnet3 -j DROP"), "vnet3"),
        (iptables("FORWARD -i virbr1 -m physdev --physdev-in eth0 --physdev-out vnet3 -j DROP"), "vnet3"),
        (iptables("FORWARD -i virbr1 -m physdev --physdev-in vnet+ -j DROP"), None),
        (iptables("FORWARD -m physdev --physdev-in vnet30 -j DROP"), None),
        (iptables("FORWARD -m physdev --physdev-is-in -j DROP"), None),
        (iptables("INPUT -i virbr1 -j SUB", "SUB -m physdev --physdev-in vnet+ -j DROP"), None),
        (iptables("FORWARD -i virbr1 -j SUB", "SUB -m physdev --physdev-out vnet+ -j DROP"), "vnet*"),
        ("ip6tables -A INPUT -m physdev --physdev-in vnet3 -j DROP", "vnet3"),
        ("iptables-legacy -A INPUT -m physdev --physdev-in vnet3 -j DROP", "vnet3"),
        ("ip6tables-legacy -A INPUT -m physdev --physdev-in vnet3 -j DROP", "vnet3"),
        (nft_bridge('iifname eth5 log prefix "*** bad " drop'), None),
        (nft_bridge("iifname @taps drop", "set taps { type ifname; elements = { vnet3 }; };"), "vnet3"),
        (nft_bridge("iifname @taps drop", "set taps { type ifname; elements = { vnet4 }; };"), None),
        (
            nft_bridge("iifname vmap @by", "map by { type ifname : verdict; elements = { vnet3 : drop }; };"),
            "vnet3",
        ),
        (nft_bridge("iifname vmap { vnet3 : drop }"), "vnet3"),
        (nft_bridge("iifname . ip daddr { vnet3 . 192.0.2.1 } drop"), "vnet3"),
        (nft_bridge("ip daddr 192.0.2.1 jump { iifname vnet3 drop; }"), "vnet3"),
        ("ebtables -A FORWARD -o vnet+ -j DROP", "vnet*"),
        (nft_bridge("iifname { eth0, vnet3 } drop"), "vnet3"),
        (nft_bridge("ip saddr 192.168.122.20 drop"), None),
    ],
)
def test_a_rule_that_names_a_port_of_the_bridge_is_found(rules, pattern):
    run("sh", "-ec", rules)
    found = find_rule_for_ports("virbr0", ["vnet3"])
    assert (found and found.pattern) == pattern


@pytest.mark.parametrize(
    ("family", "devices"),
    [("netdev", "device vnet3"), ("netdev", "devices = { lo, vnet3 }"), ("inet", "device vnet3")],
)
def test_a_chain_that_is_hooked_to_a_port_is_found(family, devices):
    run("ip", "tuntap", "add", "vnet3", "mode", "tap")
    run("nft", f"table {family} own {{ chain in {{ type filter hook ingress {devices} priority 0; }}; }}")
    assert find_rule_for_ports("virbr0", ["vnet3"]) == ((family, "own", "in"), "vnet3")
    assert find_rule_for_ports("virbr0", ["vnet4"]) is None


@pytest.mark.parametrize(
    ("operator", "bridge", "is_found"),
    [("==", "virbr0", True), ("==", "virbr1", False), ("!=", "virbr1", True)],
)
def test_a_rule_for_the_ports_of_another_bridge_is_not_found(monkeypatch, operator, bridge, is_found):
    """The rule is given as JSON, because many kernels lack the module nft_meta_bridge."""
    matches = (operator, "ibrname", bridge), ("==", "iifname", "vnet*")
    statements = [
        {"match": {"op": op, "left": {"meta": {"key": key}}, "right": name}} for op, key, name in matches
    ]
    rule = {"family": "bridge", "table": "own", "chain": "in", "expr": statements}
    monkeypatch.setattr(bridge_rules, "list_ruleset", lambda *_, **__: [{"rule": rule}])
    assert bool(find_rule_for_ports("virbr0", ["vnet3"])) == is_found


def list_notes_of_adoption():
    device = Device(tap=False, mac=DEFAULT.mac, mtu=1500, up=True, addresses=frozenset())
    return draft.write_draft(Candidate("virbr0", DEFAULT, ()), device, HostNetwork(), ()).checks


@pytest.mark.parametrize("program", ["nft", "iptables-save", "ip6tables-save"])
def test_nothing_is_adopted_while_a_part_of_the_firewall_cannot_be_read(monkeypatch, tmp_path, program):
    assert list_notes_of_adoption() == ()
    (tmp_path / program).write_text("#!/bin/sh\necho no memory >&2; exit 1")
    (tmp_path / program).chmod(0o755)
    with monkeypatch.context() as broken, pytest.raises(UserError, match=f"{program} failed: no memory"):
        broken.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        list_notes_of_adoption()


@pytest.mark.parametrize("filtered", [4, 6])
@pytest.mark.parametrize(
    ("rule", "versions", "chain"),
    [
        ("iptables -A FORWARD -s 192.168.122.7 -j DROP", {4}, "ip filter FORWARD"),
        ("ip6tables -A FORWARD -s fe80::7 -j DROP", {6}, "ip6 filter FORWARD"),
        (
            "nft 'table inet t { chain f { type filter hook forward priority 0; drop; }; }'",
            {4, 6},
            "inet t f",
        ),
    ],
)
def test_an_adoption_names_the_chains_that_saw_the_bridges_packets(devices, filtered, rule, versions, chain):
    for version, name in ((4, "iptables"), (6, "ip6tables")):
        run("sysctl", f"net.bridge.bridge-nf-call-{name}={int(version == filtered)}")
    run("sh", "-ec", rule)
    found = find_bypassed_rules("virbr0", ["fd00:122::/64"], frozenset({"vnet3"}))
    assert [str(drop.chain) for drop in found.drops] == [chain] * (filtered in versions)


@pytest.mark.parametrize(
    ("bridge", "rule", "is_found"),
    [
        ("virbr0", "ip6tables -P FORWARD DROP", False),  # The network has no IPv6.
        ("virbr0", "iptables -t raw -A PREROUTING -d 10.7.0.2 -j DROP", False),
        ("unnumbered", "iptables -t raw -A PREROUTING -d 10.7.0.2 -j DROP", True),
        ("unnumbered", "iptables -t raw -A PREROUTING -d 192.0.2.2 ! -i eth0 -j DROP", False),
        ("unnumbered", "ip6tables -A FORWARD -d 2001:db8::2 -j DROP", True),
    ],
)
def test_a_rule_counts_if_the_vms_may_have_its_addresses(devices, bridge, rule, is_found):
    run("sysctl", "net.bridge.bridge-nf-call-iptables=1", "net.bridge.bridge-nf-call-ip6tables=1")
    run("sh", "-ec", f"ip link add unnumbered type bridge; {rule}")
    assert bool(find_bypassed_rules(bridge, [], frozenset({"vnet3"})).drops) == is_found


@pytest.mark.parametrize(
    ("rule", "kind"),
    [
        ("jump closed", "by_default"),
        ("iifname eth0 goto closed", "selectively"),
        ("iifname vmap { eth0 : jump closed, eth1 : accept }", "selectively"),
        ("tcp dport vmap { 22 : drop, 80 : accept }", "selectively"),
        ("tcp dport vmap { 1-9 comment low : accept, * : drop }", "selectively"),
        ("iifname vmap @by", "selectively"),
        ("iifname vmap { eth0 : jump open, eth1 : accept }", None),
        ("iifname vmap { drop0 : accept }", None),
    ],
)
def test_a_chain_drops_packets_also_through_a_verdict_map(rule, kind):
    others = "chain closed { drop; }; chain open { accept; }"
    verdicts = "map by { type ifname : verdict; elements = { eth0 : drop }; }"
    base = f"chain through {{ type filter hook forward priority 0; {rule}; }}"
    run("nft", f"table inet own {{ {others}; {verdicts}; {base}; }}")
    found = {kind: chains for kind, chains in find_dropping_chains("forward")._asdict().items() if chains}
    assert found == ({kind: [("inet", "own", "through")]} if kind else {})
