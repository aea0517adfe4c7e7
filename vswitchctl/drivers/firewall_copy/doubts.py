"""Find the rules that the copy cannot reproduce, and put a counting rule before each.

Both programs test a rule's conditions from left to right. The counting rule has those before the doubtful
one, so it counts the packets that depend on it. The keywords are those of nft(8) and iptables-extensions(8).
"""

import re
from enum import Enum, auto
from typing import Final, NamedTuple

from vswitchctl.drivers.firewall_copy.saved_rules import Part


class Doubt(Enum):
    BLIND = auto()
    """The rule needs a socket, a history or other state of the host, which may always decide otherwise."""
    VARYING = auto()
    """The rule depends on chance, time or payload, so the copy shows only one of its results."""
    RATE = auto()
    """The rule treats one packet as a quiet host does, but may drop the further packets of a question."""


class DoubtfulRule(NamedTuple):
    doubt: Doubt
    text: str


_UNTRANSLATED: Final = r"\bxt (match|target|watcher)\b|#"
"""nft prints an extension of iptables like this if it has no translation, and cannot load it."""

_DEVICE_TYPE: Final = "(meta )?[io]if(kind|type)"
_PAYLOAD: Final = "@ih|(meta|ip6?|udp) length"


def _keywords(*choices: str) -> str:
    """Return a pattern for whole keywords, so that 'time' is not found in 'time-exceeded'."""
    return rf"(?<![\w/-])({'|'.join(choices)})(?![\w-])"


_NFT: Final = {
    Doubt.BLIND: f"{_UNTRANSLATED}|"
    + _keywords(
        "quota|socket|queue|tproxy|synproxy|osf|tunnel|fwd|ipsec out|rt ipsec|ether saddr", _DEVICE_TYPE
    ),
    Doubt.VARYING: _keywords("numgen|jhash|symhash|(meta )?(time|day|hour|cpu)|meta random", _PAYLOAD),
    Doubt.RATE: _keywords("limit|meter|ct count|(add|update)(?= @)"),
}

_REPRODUCED_MATCHES: Final = (
    "addrtype|ah|cgroup|comment|connbytes|connlabel|connmark|conntrack|dccp|devgroup|dscp|dst|ecn|esp|frag|"
    "hbh|helper|hl|icmp|icmp6|iprange|ipv6header|mark|mh|multiport|owner|physdev|pkttype|realm|"
    "rpfilter|rt|sctp|set|state|tcp|tcpmss|tos|ttl|u32|udp|policy --dir in|recent --set"
)
_VARYING_MATCHES: Final = "cpu|length|statistic|string|time"
_RATE_MATCHES: Final = "connlimit|hashlimit|limit"

_IPTABLES: Final = {
    Doubt.BLIND: rf"-m (?!({_REPRODUCED_MATCHES}|{_VARYING_MATCHES}|{_RATE_MATCHES}) )"
    r"|-j (NFQUEUE|QUEUE|TPROXY|SYNPROXY)\b",
    Doubt.VARYING: rf"-m ({_VARYING_MATCHES}) ",
    Doubt.RATE: rf"-m ({_RATE_MATCHES}) |-j SET ",
}

_QUOTED: Final = re.compile(r'"(\\.|[^"\\])*"|(?<=--comment )\S+')
_NFT_NAME: Final = re.compile(r"(?<=jump |goto )[\w./-]+|(?<=@)(?!ih,)[\w./-]+")
_NFT_ACTION: Final = re.compile(
    r"\b(accept|drop|reject|return|jump|goto|vmap|set|add|update|dnat|snat|redirect|masquerade|queue)\b"
)

MARK: Final = re.compile(r"vswitchctl-doubt-(\d+)")
"""The comment of a counting rule, with the position of its doubtful rule."""


def add_counting_rules(part: Part, doubtful: list[DoubtfulRule]) -> Part:
    """Return the part with a counting rule before each doubtful one, which is appended to `doubtful`."""
    if part.program == "ipset":
        return part
    lines = []
    is_in_chain = False
    for line in part.text.split("\n"):
        if part.program != "nft":
            lines += _mark_iptables_rule(line, doubtful) if line.startswith("-A ") else [line]
        elif not line.startswith("\t\t"):
            is_in_chain = line.startswith("\tchain ")
            lines.append(line)
        elif is_in_chain and not line.startswith("\t\ttype "):
            lines += _mark_nft_rule(line, doubtful)
        else:
            lines.append(line)
    return part._replace(text="\n".join(lines))


def _blank(pattern: re.Pattern[str], line: str) -> str:
    """Overwrite names and comments, which may look like keywords, and keep the position of all else."""
    return pattern.sub(lambda found: "_" * len(found[0]), line)


def _find_doubt(words: str, patterns: dict[Doubt, str]) -> tuple[Doubt, int] | None:
    """Return the gravest doubt about a rule, and the position of its first doubtful word."""
    found = {doubt: re.search(pattern, words) for doubt, pattern in patterns.items()}
    starts = {doubt: match.start() for doubt, match in found.items() if match}
    return (next(iter(starts)), min(starts.values())) if starts else None


def _mark_iptables_rule(line: str, doubtful: list[DoubtfulRule]) -> list[str]:
    words = _blank(_QUOTED, line) + " "
    found = _find_doubt(words, _IPTABLES)
    if found is None or re.search(" -j (LOG|NFLOG) ", words):
        return [line]
    doubt, start = found
    doubtful.append(DoubtfulRule(doubt, line))
    return [f"{line[:start]} -m comment --comment vswitchctl-doubt-{len(doubtful) - 1}", line]


def _mark_nft_rule(line: str, doubtful: list[DoubtfulRule]) -> list[str]:
    words = _blank(_NFT_NAME, _blank(_QUOTED, line))
    found = _find_doubt(words, _NFT)
    if found is None:
        return [line]
    doubt, start = found
    is_loadable = not re.search(_UNTRANSLATED, words)
    action = _NFT_ACTION.search(words)
    only_logs = re.search(r"\blog\b", words) and not action
    if only_logs and is_loadable:
        return [line]
    doubtful.append(DoubtfulRule(doubt, line.strip()))
    # The doubtful word may be inside a statement or a concatenation, of which no beginning may remain.
    conditions = line[: min(start, action.start()) if action else start]
    is_inside_action = action is not None and action[0] in ("set", "vmap") and action.start() < start
    if is_inside_action or conditions.endswith(" . ") or conditions.count("{") != conditions.count("}"):
        conditions = ""
    counting = f'{conditions} counter comment "vswitchctl-doubt-{len(doubtful) - 1}"'
    return [counting, line] if is_loadable else [counting]
