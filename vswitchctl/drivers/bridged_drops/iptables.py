"""Turn the output of iptables-save into steps. iptables-extensions(8) describes the options."""

import re
from collections import defaultdict
from collections.abc import Iterator
from ipaddress import ip_network
from typing import Final

from vswitchctl.drivers.bridged_drops.traffic import (
    Match,
    Step,
    Traffic,
    Verdict,
    match_all,
    match_any,
    negate,
)
from vswitchctl.drivers.firewall_chains import Chain
from vswitchctl.drivers.firewall_copy.saved_rules import Part

_HOOKS: Final = ("PREROUTING", "FORWARD", "POSTROUTING")
_VERDICTS: Final[dict[str, Verdict]] = {
    "ACCEPT": "accept", "RETURN": "return", "DROP": "drop", "REJECT": "drop", "QUEUE": "drop",
    "NFQUEUE": "drop", "TARPIT": "drop",
}  # fmt: skip
_QUOTED: Final = re.compile(r'"(\\.|[^"\\])*"')
_OPTION: Final = re.compile(r"(! )?(-\S+)((?: [^-!\s]\S*)*)")
_KNOWN_OPTIONS: Final = {
    # Only the options of these modules select packets.
    **{f"-m {name}": True for name in ("comment", "conntrack", "state", "physdev", "addrtype", "rpfilter")},
    **dict.fromkeys(("--comment", "--physdev-is-bridged", "--physdev-is-in", "--validmark", "--loose"), True),
    # The packets are not the host's, their reverse path is right, and they have no routing header.
    **dict.fromkeys(("--dst-type LOCAL", "--src-type LOCAL", "--invert", "-m rt"), False),
}
_STATES: Final = {"NEW", "ESTABLISHED", "RELATED", "INVALID"}


class IptablesRules:
    def __init__(self, part: Part) -> None:
        self.policies: dict[Chain, str] = {}
        """The policy of each chain that a forwarded packet enters."""
        self._rules = defaultdict[Chain, list[str]](list)
        table = ""
        for line in part.text.split("\n"):
            if line.startswith("*"):
                table = line.removeprefix("*")
            elif base := re.match(rf":({'|'.join(_HOOKS)}) (\S+)", line):
                self.policies[Chain(part.family, table, base[1])] = base[2].lower()
            elif rule := re.match(r"-A (\S+) ?(.*)", line):
                self._rules[Chain(part.family, table, rule[1])].append(_QUOTED.sub("text", rule[2]))

    def list_steps(self, chain: Chain, traffic: Traffic) -> Iterator[Step]:
        for line in self._rules.get(chain, ()):
            action = re.search(r"(?:^| )-([jg]) (\S+)", line)
            if action is None:
                continue
            conditions = line[: action.start()]
            match = _judge(conditions, traffic)
            names_address = re.search(r"(?<!! )(?<!\S)-[sd] ", conditions) is not None
            if action[2] in _VERDICTS:
                yield Step(match, _VERDICTS[action[2]], line, names_address=names_address)
            else:  # A target such as LOG counts as a chain without rules.
                verdict: Verdict = "jump" if action[1] == "j" else "goto"
                yield Step(match, verdict, line, chain._replace(name=action[2]), names_address)


def _judge(conditions: str, traffic: Traffic) -> Match:
    matches = []
    for negation, option, value in _OPTION.findall(conditions):
        match = _judge_option(option, value.strip(), traffic)
        matches.append(negate(match) if negation else match)
    return match_all(matches)


def _judge_option(option: str, value: str, traffic: Traffic) -> Match:
    pattern = value.replace("+", "*")
    match option:
        case "-i" | "-o":
            return traffic.match_bridge([pattern])
        case "--physdev-in" | "--physdev-out":
            return traffic.match_ports([pattern])
        case "-s" | "-d" if re.fullmatch(r"[^/]+/\d+", value):  # A mask can also have gaps.
            prefix = ip_network(value, strict=False)
            return traffic.match_span(int(prefix[0]), int(prefix[-1]), is_destination=option == "-d")
        case "--ctstate" | "--state":
            states = value.split(",")
            return match_any(one == traffic.state.upper() if one in _STATES else None for one in states)
    return _KNOWN_OPTIONS.get(option, _KNOWN_OPTIONS.get(f"{option} {value}"))
