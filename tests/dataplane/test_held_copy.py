"""The held copy of an exit host's table, in the real kernel."""

import os
import re
import signal
from ipaddress import ip_network

import pytest

from tests.support.commands import run
from tests.support.waiting import until
from vswitchctl.drivers.bridged_drops.traffic import Traffic
from vswitchctl.drivers.bridged_drops.walk import walk_chains
from vswitchctl.drivers.firewall_chains import find_dropping_chains
from vswitchctl.drivers.netlink import bridge_guard, nftables_copy
from vswitchctl.drivers.netlink.nftables_copy import find_owned_tables
from vswitchctl.drivers.through_host.held_copy import HeldCopy, release_copies
from vswitchctl.drivers.through_host.table import NAME, Table, list_ruleset
from vswitchctl.features.through_host.runtime import _describe_missing_copy

pytestmark = pytest.mark.ci

PORTS = ", ".join(f"{port}-{port + 2}" for port in range(1000, 7000, 4))
RULES = f"""
set bridges {{ type ifname . ifname; flags dynamic; }}
chain forward {{
    type filter hook forward priority filter - 10;
    tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu
    meta iifkind "bridge" add @bridges {{ iifname . iifname }}
    iifname . oifname @bridges accept
    ip saddr {{ 0.0.0.0/8, 10.0.0.0/24, 10.0.2.0/24, 255.0.0.0/8 }} iifname {{ "a", "b" }} jump ports
    ip6 saddr {{ fd00:1::/64, fd00:3::/64 }} drop
}}
chain ports {{ tcp dport {{ {PORTS}, 7000-7009, 7010, 65535 }} drop; }}
chain postrouting {{ type nat hook postrouting priority srcnat; iifgroup 7 masquerade; }}
"""


@pytest.fixture
def table():
    table = Table()
    table.load(RULES)
    yield table
    release_copies()
    run("nft", "flush", "ruleset")
    assert not run("nft", "list", "tables")


@pytest.fixture
def copy(table):
    copy = HeldCopy(table, ["counting"])
    yield copy
    copy.close()


def listed_tables():
    """Return the contents of each table, without the lines about its owner."""
    _, *parts = re.split(
        r"(?m)^table inet (\S+) +\{.*\n(?:\tflags owner\n\n)?", run("nft", "list", "ruleset")
    )
    return dict(zip(parts[::2], parts[1::2], strict=True))


def holder():
    (pid,) = find_owned_tables().values()
    return pid


def test_the_copy_has_the_same_rules_and_outlasts_a_flush(table, copy):
    original = listed_tables()[NAME]
    table.load(RULES + 'counter seen {}\nchain counting { counter name "seen"; }')
    copy.update()
    run("nft", "flush", "ruleset")
    assert list(listed_tables().values()) == [original], copy.refusal


def test_a_saved_ruleset_loads_beside_the_copy(copy, tmp_path):
    copy.update()
    before = listed_tables()
    assert len(before) == 2
    (tmp_path / "saved").write_text("flush ruleset\n" + run("nft", "list", "ruleset"))
    run("nft", "-f", str(tmp_path / "saved"))
    assert listed_tables().keys() == before.keys()


@pytest.mark.parametrize("is_copy_last", [False, True])
def test_the_chains_of_a_firewall_are_found_beside_the_copy(table, copy, is_copy_last):
    """nft 1.0.6 lists a wrong value as the flags of the copy, but the rest of its JSON must be right."""
    if not is_copy_last:
        copy.update()
    run("nft", "table ip other { chain last { type filter hook forward priority 0; policy drop; }; }")
    assert table.is_intact()
    copy.update()
    assert holder() and find_dropping_chains("forward") == ([("ip", "other", "last")], [])


def test_new_rules_and_a_new_daemon_replace_the_copy_but_a_flush_does_not(table, copy):
    copy.update()
    first = holder()
    run("nft", "flush", "ruleset")
    table.load(RULES)
    copy.update()
    assert holder() == first
    table.load(RULES.replace("iifgroup 7", "iifgroup 8"))
    copy.update()
    assert all("iifgroup 8" in rules for rules in listed_tables().values())
    second = holder()
    successor = HeldCopy(table, ())
    assert table.is_intact()
    successor.update()
    assert holder() not in (first, second)
    successor.close()


def test_a_table_that_has_changed_since_it_was_loaded_is_not_copied(table, copy):
    copy.update()
    first = holder()
    table.load(RULES.replace("iifgroup 7", "iifgroup 8"))
    run("nft", "flush", "ruleset")
    copy.update()
    assert holder() == first and copy.is_due()


def test_a_dead_holder_is_replaced_unless_it_was_released(table, copy):
    copy.update()
    os.kill(holder(), signal.SIGTERM)
    until(copy.is_due, "the holder has ended")
    assert table.is_intact()
    copy.update()
    assert holder()
    release_copies()
    copy.update()
    assert not find_owned_tables() and "downgrade" in copy.refusal


def test_a_kernel_without_owners_keeps_the_plain_table_and_is_reported(table, copy, monkeypatch):
    monkeypatch.setattr(nftables_copy, "NFT_TABLE_F_OWNER", 1 << 30)  # No kernel knows this flag.
    copy.update()
    assert list(listed_tables()) == [NAME] and not copy.is_due()
    assert "because the kernel has refused" in _describe_missing_copy(copy.refusal).warning.reason


def test_a_refused_table_for_linux_bridges_is_found_without_creating_one(monkeypatch):
    assert bridge_guard.find_refusal() is None and not bridge_guard.is_guarded()
    monkeypatch.setattr(bridge_guard, "NF_BR_POST_ROUTING", 30)  # No kernel knows this hook.
    assert bridge_guard.find_refusal()


def list_bridged_drops():
    traffic = Traffic("br0", frozenset(), ip_network("192.0.2.0/24"))
    return [str(found.chain) for found in walk_chains([traffic], [4])]


def test_statements_that_nft_prints_as_text_can_be_read():
    rules = "update @seen { ip saddr : 1 }; udp dport 7 jump { drop; }"
    seen = "map seen { type ipv4_addr : mark; flags dynamic; }"
    chain = f"chain through {{ type filter hook forward priority 0; {rules}; }}"
    run("nft", f"table inet own {{ {seen}; {chain}; }}")
    try:
        assert find_dropping_chains("forward") == ([], [("inet", "own", "through")])
        assert list_bridged_drops() == ["inet own through"]
    finally:
        run("nft", "delete table inet own")


def test_a_firewall_that_is_loaded_after_the_copy_can_be_read(table, copy):
    copy.update()
    run("nft", "flush", "ruleset")
    run("nft", "table inet filter { chain forward { type filter hook forward priority 0; policy drop; }; }")
    assert find_owned_tables()
    # nft reads freed memory when it prints the copy, and only sometimes fails.
    assert [entry["table"]["name"] for entry in list_ruleset() if "table" in entry] == ["filter"]
    assert list(map(str, find_dropping_chains("forward").by_default)) == ["inet filter forward"]
    assert list_bridged_drops() == ["inet filter forward"]
    run("iptables", "-t", "nat", "-A", "PREROUTING", "-j", "DNAT", "--to", "192.0.2.1")
    chains = list_bridged_drops()
    run("nft", "delete", "table", "ip", "nat")
    assert chains == ["inet filter forward"]
