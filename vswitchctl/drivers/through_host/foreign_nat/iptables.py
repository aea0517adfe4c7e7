"""Read the output of iptables-save, because nft shows neither multiport's ports nor the legacy backend."""

import re
from collections.abc import Iterator
from typing import Final

from vswitchctl.drivers.firewall_chains import list_iptables_rules
from vswitchctl.drivers.through_host.foreign_nat.rule import Conditions, NatRule

_PLAIN_OPTION: Final = (
    r"(! )?-(d|i|-dports?) \S+|-p \S+|-m (tcp|udp|multiport|addrtype --dst-type LOCAL)"
    r"|-m (conntrack --ctstate|state --state) NEW\S*"  # The table nat sees only new connections.
)


def read_iptables_nat() -> Iterator[NatRule]:
    """Yield the rules of the table nat. Raises ApplyError."""
    for chain, line in list_iptables_rules():
        options = dict(re.findall(r"(?<!! )(?<!\S)-(-dport|-to-destination|[dgijps])s? (\S+)", line))
        action = options.get("j") or options.get("g")
        if chain.table != "nat" or chain.name == "OUTPUT" or action is None:
            continue
        negated = dict(re.findall(r" ! -([dis]) (\S+)", line))
        negated["-dport"] = ",".join(re.findall(r" ! --dports? (\S+)", line))
        wanted = _read_options(options, options.get("p"))
        unwanted = _read_options(negated, options.get("p"))
        is_plain = re.fullmatch(rf"-A \S+( ({_PLAIN_OPTION}))* -[jg] .*", line) is not None
        rule = NatRule(chain, wanted, unwanted, is_plain=is_plain)
        if action in ("DNAT", "REDIRECT"):
            yield rule._replace(target=options.get("-to-destination", ""))
        elif action in ("ACCEPT", "RETURN"):
            yield rule._replace(exempts=True)
        else:
            yield rule._replace(jump=chain._replace(name=action))


def _read_options(options: dict[str, str], protocol: str | None) -> Conditions:
    spans = re.findall(r"(\d+):?(\d*)", options.get("-dport", ""))
    conditions: Conditions = {
        "iifname": options.get("i", "").replace("+", "*").split(),
        "ip daddr": options.get("d", "").split(),
        "ip saddr": options.get("s", "").split(),
        "l4proto": options.get("p", "").split(),
        f"{protocol} dport": [{"range": (int(first), int(last or first))} for first, last in spans],
    }
    return {field: values for field, values in conditions.items() if values}
