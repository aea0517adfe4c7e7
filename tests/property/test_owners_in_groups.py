"""Endpoints that own a prefix or a subnet share a group of a plan, and each keeps its own traffic."""

import json
from collections import defaultdict
from itertools import product
from random import Random

import pytest

from vswitchctl.changes.traffic import grouping
from vswitchctl.changes.traffic.groups import FIRST_STATION
from vswitchctl.changes.traffic.reasons import explain
from vswitchctl.changes.traffic.summary import summarize_traffic
from vswitchctl.reachability.packet_sets import PacketSet, subtract
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.reachability.work import Work
from vswitchctl.topology.load import load_text

PEERS = ("any", {"network": "lan"}, "10.9.2.0/24", "10.9.2.0/23", "10.1.0.12/32", "fd00:1:0:3::/64")
OPEN = [{"direction": "in", "action": "allow"}, {"direction": "out", "action": "allow"}]


def site(rules, routed=(1, 2, 3), count=6):
    """Every endpoint has a prefix, and the first ones have the subnets 10.9.N.0/24 for N in `routed`."""
    nodes = {"br0": {"kind": "bridge"}}
    for number in range(1, count + 1):
        addresses = [f"10.1.0.{10 + number}/24", f"fd00:1:0:{number}::2/48"]
        interface = {"network": "lan", "ip": addresses, "acls": "rules"}
        if number <= len(routed):
            interface["subnets"] = [f"10.9.{routed[number - 1]}.0/24"]
        nodes[f"h{number}"] = {"kind": "namespace", "bridge": "br0", "interfaces": {"eth0": interface}}
    lan = {"subnets": ["10.1.0.0/24", "fd00:1::/48"], "gateway": ["10.1.0.1", "fd00:1::1"], "dhcp": {}}
    document = {
        "name": "owners",
        "networks": {"lan": lan},
        "routers": {"edge": {"networks": ["lan"], "through_host": True}},
        "nodes": nodes,
        "acls": {"rules": rules},
    }
    return load_text(json.dumps(document), "json").require()


def choose_site(random):
    rules = []
    for _ in range(3):
        direction, side = random.choice((("in", "from"), ("out", "to")))
        rule = {"direction": direction, "action": random.choice(("allow", "deny")), "protocol": "tcp"}
        rules.append(rule | {side: random.choice(PEERS), "ports": random.choice((22, 80))})
    routed = random.choice(((1, 2, 3), (1, 2, 3), (2, 1, 3), (1, 2)))
    return site(rules + OPEN, routed, count=random.choice((5, 6)))


def list_users(group, ids):
    for number, addresses in enumerate(group.split_addresses(ids), FIRST_STATION):
        own = addresses | Ranges.one(FIRST_STATION) if number in ids else addresses
        if own:
            yield group.stations[number - FIRST_STATION].name, own


def split_by_pair(old, new):
    packets = defaultdict(list)
    for found in summarize_traffic(old, new).differences:
        senders = list_users(found.sender.group, found.packets.sources)
        receivers = list_users(found.receiver.group, found.packets.targets)
        for (sender, sources), (receiver, targets) in product(senders, receivers):
            if sender != receiver:
                key = sender, receiver, found.gained, found.is_certain, found.path
                packets[key].append(PacketSet(sources, targets, found.packets.services))
    return packets


@pytest.mark.parametrize("seed", range(6))
def test_a_group_of_owners_has_the_differences_that_each_has_alone(seed, monkeypatch):
    random = Random(seed)
    versions = choose_site(random), choose_site(random)
    together = split_by_pair(*versions)
    monkeypatch.setattr(grouping, "_changes_subnets", lambda was, now: True)
    alone = split_by_pair(*versions)
    assert together
    assert together.keys() == alone.keys()
    for key, packets in together.items():
        assert not subtract(packets, alone[key], Work(10**9)), key
        assert not subtract(alone[key], packets, Work(10**9)), key


def test_the_number_of_groups_does_not_grow_with_the_owners():
    closed = [{"direction": "in", "action": "deny", "protocol": "tcp", "ports": 22}, *OPEN]
    summary = summarize_traffic(site(OPEN, range(20), count=40), site(closed, range(20), count=40))
    assert summary.is_complete
    assert len({found.receiver.group for found in summary.differences}) == 2


@pytest.mark.parametrize("subnet, owners", [("10.9.2.0/24", 1), ("10.9.2.0/23", 2)])
def test_a_line_names_only_the_owners_of_its_addresses(subnet, owners):
    denial = {"direction": "in", "action": "deny", "from": subnet}
    lines = summarize_traffic(site(OPEN), site([denial, *OPEN])).lines
    assert sum(line.change.pairs for line in lines) == owners * 5
    for line in lines:
        assert (line.change.source, line.change.source_addresses) == ("h2:eth0", subnet)
        assert explain(line, after=True).text == "rule 1 of ACL 'rules' denies the packet"
