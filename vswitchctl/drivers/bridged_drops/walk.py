"""Follow the packets inside a Linux bridge through the chains that see them."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from hashlib import blake2b
from itertools import product
from typing import NamedTuple, Protocol

from vswitchctl.drivers.bridged_drops.iptables import IptablesRules
from vswitchctl.drivers.bridged_drops.nftables import NftablesRules
from vswitchctl.drivers.bridged_drops.traffic import Step, Traffic
from vswitchctl.drivers.firewall_chains import Chain
from vswitchctl.drivers.firewall_copy.saved_rules import save_iptables
from vswitchctl.drivers.netlink.nftables import has_any_table
from vswitchctl.drivers.through_host.table import list_ruleset


class Rules(Protocol):
    @property
    def policies(self) -> Mapping[Chain, str]: ...

    def list_steps(self, chain: Chain, traffic: Traffic) -> Iterable[Step]: ...


class DroppingChain(NamedTuple):
    """`digest` changes with the chain's rules for the traffic, and with the rules that lead to the chain."""

    chain: Chain
    digest: str


def walk_chains(traffics: Sequence[Traffic], filtered: Sequence[int]) -> list[DroppingChain]:
    """Return each chain that may drop some traffic. Raises ApplyError and OSError.

    `filtered` has the IP versions that br_netfilter passes to the IP firewall.
    """
    native = NftablesRules(list_ruleset() if has_any_table() else [])
    versions = {traffic.subnet.version for traffic in traffics}
    bases = {one: list(_list_bases(native, one, is_filtered=one in filtered)) for one in versions}
    evidence = defaultdict[Chain, set[str]](set)
    for traffic, state in product(traffics, ("new", "established")):
        for rules, base in bases[traffic.subnet.version]:
            walk = _Walk(rules, traffic._replace(state=state))
            for chain in walk.find_drops(base):
                evidence[chain] |= walk.texts[chain]
    return [DroppingChain(chain, _digest(texts)) for chain, texts in sorted(evidence.items())]


def _digest(texts: set[str]) -> str:
    return blake2b("\n".join(sorted(texts)).encode(errors="replace"), digest_size=4).hexdigest()


def _list_bases(native: NftablesRules, version: int, *, is_filtered: bool) -> Iterator[tuple[Rules, Chain]]:
    """Yield the chains that the packets enter. nft does not show the extensions in the tables of iptables."""
    of_iptables = set[Chain]()
    for part in save_iptables(version) if is_filtered else ():
        rules = IptablesRules(part)
        yield from ((rules, chain) for chain in rules.policies)
        if part.program.endswith("-nft"):
            of_iptables.update(rules.policies)
    for chain in native.policies.keys() - of_iptables:
        if chain.family == "bridge" or (is_filtered and chain.sees_any([version])):
            yield native, chain


class _Walk:
    """The ways of some traffic through one base chain."""

    def __init__(self, rules: Rules, traffic: Traffic) -> None:
        self._rules = rules
        self._traffic = traffic
        self._dropping = set[Chain]()
        self._returns: dict[tuple[Chain, bool], bool] = {}
        self.texts = defaultdict[Chain, set[str]](set)
        """The rules of each chain that may match, and those that jump to it."""

    def find_drops(self, base: Chain) -> set[Chain]:
        counts = not self._traffic.is_guessed
        if self._may_return(base, counts=counts) and counts and self._rules.policies[base] == "drop":
            self._dropping.add(base)
            self.texts[base].add("policy drop")
        return self._dropping

    def _may_return(self, chain: Chain, *, counts: bool) -> bool:
        """Note the drops in a chain and behind it, and check whether a packet may leave it undecided.

        Unless it `counts`, a drop is noted only behind a rule that names an address.
        """
        if (chain, counts) not in self._returns:  # The kernel refuses loops of chains.
            self._returns[chain, counts] = self._follow(chain, counts=counts)
        return self._returns[chain, counts]

    def _follow(self, chain: Chain, *, counts: bool) -> bool:
        returns = False
        for step in self._rules.list_steps(chain, self._traffic):
            if step.match is False:
                continue
            step_counts = counts or step.names_address
            self.texts[step.target or chain].add(step.text)
            comes_back = step.target is not None and self._may_return(step.target, counts=step_counts)
            if step.verdict == "drop" and step_counts:
                self._dropping.add(chain)
            if step.verdict == "return" or (step.verdict == "goto" and comes_back):
                returns = True
            goes_on = step.verdict == "jump" and comes_back
            if step.match and not goes_on:
                return returns
        return True
