"""Build the copy in a new namespace, send packets through it, and name the rules that they have matched."""

import os
import re
import socket
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, suppress
from typing import Final, NamedTuple

from pyroute2.netlink import NETLINK_NETFILTER

from vswitchctl.drivers.firewall_chains import Chain, Rule
from vswitchctl.drivers.firewall_copy import network
from vswitchctl.drivers.firewall_copy.doubts import MARK, Doubt, DoubtfulRule, add_counting_rules
from vswitchctl.drivers.firewall_copy.network import Device, Routing
from vswitchctl.drivers.firewall_copy.packet import Packet, decode
from vswitchctl.drivers.firewall_copy.saved_rules import (
    FAMILIES,
    OWN_TABLES,
    Part,
    join_anonymous_chains,
    printable,
    run,
)
from vswitchctl.drivers.netlink.channel import BUFFER
from vswitchctl.drivers.netlink.message import mac_bytes
from vswitchctl.drivers.netlink.nftables import NFGENMSG_SIZE
from vswitchctl.drivers.netlink.parse import attributes, messages
from vswitchctl.drivers.netns import run_in_thread
from vswitchctl.drivers.socket_buffers import set_buffer
from vswitchctl.drivers.through_host.routes import Address
from vswitchctl.errors import ApplyError

# From linux/netfilter/nfnetlink.h and nf_tables.h.
NFNLGRP_NFTRACE = 9
NFTA_TRACE_TABLE = 1
NFTA_TRACE_CHAIN = 2
NFTA_TRACE_RULE_HANDLE = 3
NFTA_TRACE_VERDICT = 5
NFTA_TRACE_NETWORK_HEADER = 8
NFTA_TRACE_TRANSPORT_HEADER = 9
NFTA_TRACE_POLICY = 16
NFTA_VERDICT_CODE = 1
NF_DROP = bytes(4)

_TABLE: Final = f"{OWN_TABLES}-copy"
_FIRST: Final = -(2**31) + 1
_LAST: Final = 2**31 - 2
_ARRIVED: Final = Chain("inet", _TABLE, "arrived")
_FREE: Final = Chain("inet", _TABLE, "free")
_UNTRACKED: Final = Chain("inet", _TABLE, "not_tracked")
_NEIGHBOUR: Final = bytes.fromhex("020000000002")
_POLICY: Final = 0
"""This stands for a chain's policy among the handles of its rules."""


class Unknown(ApplyError):
    """The copy cannot tell what the host does. This never means that the host has no such rule."""


class Sighting(NamedTuple):
    device: str
    packet: Packet


class Arrival(NamedTuple):
    """A rule can also take a packet without changing it, as `redirect` does for the host's first address."""

    destination: Address
    is_taken: bool


class _Matched(NamedTuple):
    rule: Rule
    packets: int
    drops: bool


def in_copy[T](
    parts: Sequence[Part], routing: Routing, needed: Sequence[Device], action: Callable[[Copy], T]
) -> T:
    """Return what an action finds in a new copy. `needed` has the devices that it uses, or plans to add."""
    words = {device.name for device in needed}
    for part in parts:
        if part.program == "nft":  # A rule with `iif`, a hook or a flowtable loads only beside its device.
            words.update(re.findall(r'[^\s",{}]+', part.text))
    devices = network.read_devices(routing, words)
    existing = {device.name for device in devices}
    devices += [device for device in needed if device.name not in existing]
    sysctls = network.read_sysctls(routing.version)

    def run_inside() -> T:
        os.unshare(os.CLONE_NEWNET)  # Everything below changes the thread's namespace, so this comes first.
        network.write_sysctls(sysctls)
        with ExitStack() as stack:
            return action(Copy(parts, routing, devices, stack))

    return run_in_thread(run_inside)


class Copy:
    """The host's network in the namespace of the calling thread. Only `in_copy` may create one."""

    def __init__(
        self, parts: Sequence[Part], routing: Routing, devices: Sequence[Device], stack: ExitStack
    ) -> None:
        self._devices = {device.name: device for device in devices}
        self._taps = network.create_devices(devices, stack)
        network.restore_routing(routing, devices)
        self._doubtful: list[DoubtfulRule] = []
        self._programs = {part.program: part.family for part in parts if part.program not in ("nft", "ipset")}
        for part in _merge([add_counting_rules(part, self._doubtful) for part in parts]):
            part.load()
        native = "".join(part.text for part in parts if part.program == "nft")
        self._native_tables = set(re.findall(r"(?m)^table (\S+) (\S+) \{", native))
        self._families = {part.family for part in parts}
        self._traced = Counter[tuple[Chain, int]]()
        self._last_traced = _ARRIVED, _POLICY
        self._traced_drops = set[tuple[Chain, int]]()
        self._traces = stack.enter_context(
            socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        )
        set_buffer(self._traces, socket.SO_RCVBUF, BUFFER)
        self._traces.bind((0, 1 << (NFNLGRP_NFTRACE - 1)))
        self._traces.setblocking(False)

    def watch(self, chains: str = "") -> None:
        """Trace all packets from now on, and add the chains of a question to the copy's own table."""
        trace = f"priority {_FIRST}; meta nftrace set 1;"
        chains += f"chain trace {{ type filter hook prerouting {trace} }};"
        script = f"table inet {_TABLE} {{ {chains} }}\n"
        if "bridge" in self._families:
            script += f"table bridge {_TABLE} {{ chain in {{ type filter hook prerouting {trace} }}; }}\n"
        if "netdev" in self._families:
            for number, name in enumerate(self._taps):
                hook = f'hook ingress device "{self._devices[name].port or name}"'
                script += f"table netdev {_TABLE} {{ chain in{number} {{ type filter {hook} {trace} }}; }}\n"
        run("nft", "-f", "-", text=script)

    def watch_arrivals(self) -> None:
        """End the way of each packet behind the DNAT rules, so that it leaves no connection."""
        # Linux runs a NAT chain only until an earlier one has decided (nf_nat_inet_fn in nf_nat_core.c).
        self.watch(f"""
            chain {_FREE.name} {{ type nat hook prerouting priority {_LAST}; }}
            chain {_ARRIVED.name} {{ type filter hook prerouting priority {_LAST}
                ct state untracked,invalid jump {_UNTRACKED.name}; drop; }}
            chain {_UNTRACKED.name} {{ counter; }}
        """)

    def translate(self, device: str, packet: Packet) -> Arrival | None:
        """Return a packet as the DNAT rules leave it, or None if it is lost. This needs `watch_arrivals`."""
        seen = self._send(device, packet)
        arrived = seen.get(_ARRIVED)
        if arrived is None:
            return None
        is_changed = (arrived.destination, arrived.port) != (packet.destination, packet.port)
        is_free = _FREE in seen or _UNTRACKED in seen
        return Arrival(arrived.destination, is_taken=is_changed or not is_free)

    def delivers(self, device: str, packet: Packet) -> bool:
        """Check whether a packet passes all rules on its way to a socket of the host."""
        self.watch(f"chain {_ARRIVED.name} {{ type filter hook input priority {_LAST}; drop; }};")
        return _ARRIVED in self._send(device, packet)

    def _send(self, device: str, packet: Packet) -> dict[Chain, Packet | None]:
        """Return the chains of the copy's own table that a packet passes, each with what it sees."""
        if device not in self._taps:
            raise Unknown(f"the copy has no stand-in for device {device}")
        header = mac_bytes(self._devices[device].mac) + _NEIGHBOUR
        os.write(self._taps[device], header + packet.encode())
        seen: dict[Chain, Packet | None] = {}
        for chain, event in self._read_traces():
            if chain.table == _TABLE:
                seen.setdefault(chain, _decode_headers(event))
            else:
                self._note_rule(chain, event)
        return seen

    def forward(self, device: str, packet: Packet) -> Sighting | None:
        """Return where and how a packet leaves the host, or None if it does not."""
        self._send(device, packet)
        sightings = []
        for name, tap in self._taps.items():
            with suppress(BlockingIOError):
                while frame := os.read(tap, 2048):
                    is_ip = frame[12:14] in (b"\x08\x00", b"\x86\xdd")
                    left = decode(frame[14:]) if is_ip else None
                    if left is not None and name != device:
                        sightings.append(Sighting(name, left))
        return sightings[-1] if sightings else None

    def _read_traces(self) -> Iterator[tuple[Chain, dict[int, bytes]]]:
        with suppress(BlockingIOError):
            while data := self._traces.recv(65536):
                for _, _, _, body in messages(data):
                    event = attributes(body, NFGENMSG_SIZE)
                    names = (os.fsdecode(event[kind][:-1]) for kind in (NFTA_TRACE_TABLE, NFTA_TRACE_CHAIN))
                    yield Chain(FAMILIES.get(body[0], ""), *names), event

    def _note_rule(self, chain: Chain, event: dict[int, bytes]) -> None:
        if not chain.name.startswith("__chain"):  # An anonymous chain is a part of the rule that jumps to it.
            self._last_traced = chain, int.from_bytes(event.get(NFTA_TRACE_RULE_HANDLE, b""))
            self._traced[self._last_traced] += 1
        verdict = attributes(event.get(NFTA_TRACE_VERDICT, b""), 0).get(NFTA_VERDICT_CODE)
        if NF_DROP in (verdict, event.get(NFTA_TRACE_POLICY)):
            self._traced_drops.add(self._last_traced)

    def find_rule(self, pattern: str) -> Rule | None:
        """Return a rule that has matched a packet, and whose text has a pattern."""
        return next((one.rule for one in self._list_matched() if re.search(pattern, one.rule.text)), None)

    def open_dropping_chain(self, known: Collection[Rule]) -> Rule | None:
        """Return a further rule that has dropped a packet, and let its chain accept everything."""
        rule = next((one.rule for one in self._list_matched() if one.drops and one.rule not in known), None)
        if rule is not None and rule.program == "nft":
            run("nft", "insert", "rule", *rule.chain, "accept")
        elif rule is not None:
            run(rule.program, "-t", rule.chain.table, "-I", rule.chain.name, "-j", "ACCEPT")
        return rule

    def require_certainty(self, *, needs_all_results: bool, has_lost_packets: bool) -> None:
        """Raise Unknown if a packet has met a rule that the copy cannot reproduce.

        `needs_all_results` is false if the answer holds as soon as the host treats one packet like this.
        """
        for matched in self._list_matched() if self._doubtful else ():
            mark = MARK.search(matched.rule.text)
            if mark is None:
                continue
            doubt, text = self._doubtful[int(mark[1])]
            matters = {
                Doubt.BLIND: True,
                Doubt.VARYING: needs_all_results,
                Doubt.RATE: has_lost_packets and matched.packets > 1,
            }
            if matters[doubt]:
                rule = matched.rule._replace(text=printable(text))
                raise Unknown(f"{rule} depends on something that a copy of the firewall lacks")

    def _list_matched(self) -> Iterator[_Matched]:
        """Count with iptables if it has loaded the rules, because its legacy backend has no trace."""
        for program, family in self._programs.items():
            for matched in _read_counters(program, family, run(f"{program}-save", "-c")):
                if program.endswith("-legacy") or matched.rule.chain[:2] not in self._native_tables:
                    yield matched
        traced = [(chain, handle) for chain, handle in self._traced if self._needs_trace(chain, handle)]
        listed = run("nft", "--handle", "--terse", "--stateless", "list", "ruleset") if traced else ""
        texts = dict(_read_handles(join_anonymous_chains(listed)))
        for chain, handle in traced:
            text = "" if handle == _POLICY else texts.get((chain, handle), "...")
            drops = (chain, handle) in self._traced_drops
            yield _Matched(Rule(chain, text), self._traced[chain, handle], drops)

    def _needs_trace(self, chain: Chain, handle: int) -> bool:
        is_uncounted = handle == _POLICY and chain.family == "bridge"  # ebtables-save omits that counter.
        return is_uncounted or chain[:2] in self._native_tables


def _decode_headers(event: dict[int, bytes]) -> Packet | None:
    """Only the first event in a base chain has the headers."""
    if NFTA_TRACE_TRANSPORT_HEADER not in event:
        return None
    return decode(event[NFTA_TRACE_NETWORK_HEADER] + event[NFTA_TRACE_TRANSPORT_HEADER])


def _merge(parts: Sequence[Part]) -> Iterator[Part]:
    """Join the parts of each program, which then runs only once."""
    for program in dict.fromkeys(part.program for part in parts):
        yield Part(program, "", "".join(part.text for part in parts if part.program == program))


def _read_counters(program: str, family: str, saved: str) -> Iterator[_Matched]:
    table = ""
    for line in printable(saved).split("\n"):
        if line.startswith("*"):
            table = line.removeprefix("*")
        elif policy := re.match(r":(?!INPUT|OUTPUT)(\S+) DROP \[([1-9]\d*):", line):
            yield _Matched(Rule(Chain(family, table, policy[1]), "", program), int(policy[2]), drops=True)
        elif rule := re.match(r"\[([1-9]\d*):\d+\] -A (\S+) ?(.*)", line):
            drops = re.search(r"-j (DROP|REJECT)\b", rule[3]) is not None
            yield _Matched(Rule(Chain(family, table, rule[2]), rule[3], program), int(rule[1]), drops)


def _read_handles(listed: str) -> Iterator[tuple[tuple[Chain, int], str]]:
    for table in re.finditer(r"(?ms)^table (\S+) (\S+) \{.*?^\}", printable(listed)):
        for chain in re.finditer(r"(?ms)^\tchain (\S+) \{.*?^\t\}", table[0]):
            for text, handle in re.findall(r"(?m)^\t\t+(.*) # handle (\d+)$", chain[0]):
                yield (Chain(table[1], table[2], chain[1]), int(handle)), text
