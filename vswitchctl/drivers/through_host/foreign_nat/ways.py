"""Follow a packet's ways through the chains, to the rules that change its destination."""

from collections.abc import Iterable, Iterator
from operator import attrgetter

from vswitchctl.drivers.firewall_chains import Chain, list_base_chains
from vswitchctl.drivers.through_host.foreign_nat.iptables import read_iptables_nat
from vswitchctl.drivers.through_host.foreign_nat.nftables import read_nftables_nat
from vswitchctl.drivers.through_host.foreign_nat.rule import NatRule, Packets
from vswitchctl.drivers.through_host.table import list_ruleset
from vswitchctl.errors import ApplyError
from vswitchctl.runtime.grouping import group_by


def list_nat_rules(packets: Iterable[Packets]) -> Iterator[NatRule]:
    """Yield the rules that change the destination of some packets, with the conditions of the way to them."""
    try:
        objects = list_ruleset()
        rules = [*read_nftables_nat(objects), *read_iptables_nat()]
    except ApplyError:  # An unreadable firewall must not block every forward.
        return
    hooked = {base.chain for base in list_base_chains(objects, ["prerouting"])}
    hooked.add(Chain("ip", "nat", "PREROUTING"))  # nft does not see the legacy backend.
    for some in packets:
        yield from _follow(some, rules, hooked)


def _follow(packets: Packets, rules: list[NatRule], hooked: set[Chain]) -> Iterator[NatRule]:
    matching = group_by((rule for rule in rules if rule.admits(packets)), attrgetter("chain"))
    by_chain = {chain: list(_apply_exemptions(chain, own)) for chain, own in matching.items()}
    first = by_chain.keys() - {rule.jump for rule in rules}
    waiting = [NatRule(chain, {}, {}, jump=chain, is_plain=chain in hooked) for chain in sorted(first)]
    followed = set()
    while waiting:
        rule = waiting.pop()
        way = rule.jump, repr((rule.wanted, rule.unwanted, rule.is_plain))
        if rule.jump is None:
            yield rule
        elif way not in followed:
            followed.add(way)
            waiting += [one.narrow(rule) for one in by_chain.get(rule.jump, ())]


def _apply_exemptions(chain: Chain, rules: list[NatRule]) -> Iterator[NatRule]:
    """Let each accept or return narrow the later rules of a chain."""
    remaining = NatRule(chain, {}, {}, is_plain=True)
    for rule in rules:
        if not rule.exempts:
            yield rule.narrow(remaining)
            continue
        ports = {field: values for field, values in rule.wanted.items() if field.endswith(" dport")}
        is_certain = rule.is_plain and not rule.unwanted
        is_partial = bool(ports) or "ip saddr" in rule.wanted  # The later rules apply to all others.
        if is_certain and rule.wanted.keys() == {"iifname"}:
            return
        if is_certain and ports:
            remaining = remaining.narrow(NatRule(chain, {}, ports, is_plain=True))
        elif not is_partial and any(map(rule.admits_protocol, ("tcp", "udp"))):
            remaining = remaining._replace(is_plain=False)
