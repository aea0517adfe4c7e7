"""Let the host pass a translated packet from one adopted VM to another, although br_netfilter is on.

br_netfilter bridges a packet whose new destination is in the same bridge (br_nf_pre_routing_finish in
net/bridge/br_netfilter_hooks.c), but never out of the port at which it has arrived, and all VMs are behind
that port. A tc filter therefore passes the VMs' IPv4 packets for the host's MAC address from the link
directly to the host, which routes them. The link gets that address too, so the host takes them as its own.

The bridge cannot learn from those packets, and would flood the host's replies once the sender's address had
aged out (br_dev_xmit in net/bridge/br_device.c). The filter therefore takes only the packets of the NICs for
which the link has a static forwarding entry.

Those packets would also skip the host's rules for bridges, so the filter takes none while there are any, or
while no daemon would notice a new one.
"""

import errno
import logging
import math
import socket
from collections.abc import Iterable, Iterator, Mapping, Set
from contextlib import closing, suppress
from ipaddress import ip_interface
from typing import Final, NamedTuple

from vswitchctl.drivers.bridge_rules import find_bridge_rule, has_legacy_ebtables
from vswitchctl.drivers.firewall_chains import Chain
from vswitchctl.drivers.firewall_copy.copy import Unknown
from vswitchctl.drivers.firewall_copy.questions import LeadsBack, ask
from vswitchctl.drivers.host_firewall import filters_bridges
from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink import fdb, ingress_filter, message
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.classic_bpf import Instruction
from vswitchctl.drivers.netlink.nftables import read_generation
from vswitchctl.errors import ApplyError
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.links import link_id
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.adopted_networks import AdoptedFacts
from vswitchctl.model.state.resources import ObservedNetlink, Owner
from vswitchctl.pipeline.fields import ETH_TYPE_IPV4
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted, warning
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.runtime.memo import function_cache
from vswitchctl.topology.queries.adopted import list_external_links

LOG = logging.getLogger(__name__)

POLL_INTERVAL: Final = 5.0
"""The seconds between two looks at the firewall. Docker turns br_netfilter on without an event."""

MAX_SENDERS: Final = 800
"""Each sender needs five instructions, and a program may have 4,096 (BPF_MAXINSNS in linux/bpf_common.h)."""

# The offsets in an Ethernet frame (RFC 894).
_ETH_SOURCE: Final = 6
_ETH_TYPE: Final = 12


class _Host(NamedTuple):
    """The Linux bridge and the addresses of the host, and the MAC addresses of the NICs behind a link."""

    bridge: str
    mac: str
    addresses: tuple[str, ...]
    senders: frozenset[str]


class _Firewall(NamedTuple):
    """The facts about the firewall that need no run of nft. `generation` changes with any rule."""

    filters_bridges: bool = False
    generation: bytes = b""
    has_legacy_rules: bool = False


class LinkFilter(HostSetting[str, _Host]):
    """Sets the filter and the static entries of each link to a libvirt network. They end with the link."""

    name = "the filters on the links of adopted networks"

    def __init__(self) -> None:
        self._firewall: _Firewall | None = None
        """The state of the firewall when the filters were set, or None if there are no links."""

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[_Host]]:
        wanted: dict[str, Wanted[_Host]] = {}
        for stored in inputs.intent.values():
            for facts in stored.adopted:
                wanted.update(_list_links(stored.topology, facts, inputs.netlink))
        return wanted

    def apply(self, difference: Mapping[str, _Host | None], inputs: SettingInputs) -> dict[str, Problem]:
        firewall = _read_firewall()
        self._firewall = firewall if any(difference.values()) else None
        problems = {}
        with closing(Channel(0)) as channel:
            for device, host in difference.items():
                problem = None if host is None else _set_link(channel, device, host, firewall)
                if problem is not None:
                    problems[device] = problem
        return problems

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        return bool(pass_changes.changes)  # The link may be new, or a restart may have taken a VM's entry.

    def poll(self) -> float:
        if self._firewall is None:
            return math.inf
        return POLL_INTERVAL if self._firewall == _read_firewall() else 0.0

    def peek(self) -> float:
        return self.poll()

    def leave(self, inputs: SettingInputs) -> None:
        if self._firewall is None or not self._firewall.filters_bridges:
            return
        with closing(Channel(0)) as channel:
            for device, wanted in self.desired(inputs).items():
                error = _set_filter(channel, device, wanted.value, hands_over=False)
                if error is not None:
                    about = {"bridge": wanted.value.bridge}
                    LOG.warning("cannot empty the ingress filter of %s: %s", device, error, extra=about)


def _read_firewall() -> _Firewall:
    if not filters_bridges(4):
        return _Firewall()
    generation = b""
    with suppress(OSError):  # The kernel has no nftables.
        generation = read_generation()
    return _Firewall(filters_bridges=True, generation=generation, has_legacy_rules=has_legacy_ebtables())


def _describe_skipped_rules(device: str, firewall: _Firewall) -> str:
    """Say where the rules are that the packets would skip, or return '' if there are none."""
    if firewall.has_legacy_rules:
        return "in ebtables-legacy"
    try:
        chain = _find_bridge_rule(device, firewall)
    except ApplyError:
        return "that cannot be listed"  # They must hold too.
    return "" if chain is None else f"in chain {chain}"


@function_cache(maxsize=64)
def _find_bridge_rule(device: str, firewall: _Firewall) -> Chain | None:
    """Run nft only once for each state of the firewall, because each VM's start sets the filter."""
    return find_bridge_rule(device)


def _may_translate_back(host: _Host) -> bool:
    """Check whether a DNAT rule may lead from a bridge into one of its IPv4 subnets."""
    questions = (LeadsBack(host.bridge, ip_interface(one)) for one in host.addresses if ":" not in one)
    try:
        return any(ask(question, is_periodic=True) for question in questions)
    except Unknown:
        return True


def _describe_lost_path(bridge: str, skipped_rules: str) -> Problem:
    return warning(
        "adopted DNAT",
        f"the host's DNAT rules do not lead from one adopted VM in {bridge} to another, because br_netfilter "
        f"is on and the host has rules for bridges {skipped_rules}",
        "if the VMs need that path, replace the DNAT rules with port forwards, or the others with ACLs. "
        "libvirt adds such rules for each VM with <filterref>",
        concerning("bridge", bridge),
    )


def _list_links(
    topology: Topology, facts: AdoptedFacts, netlink: ObservedNetlink
) -> Iterator[tuple[str, Wanted[_Host]]]:
    """Yield each device in the Linux bridge of a libvirt network that leads to a bridge of the topology."""
    has_ipv4 = any(":" not in address for address in facts.addresses)
    if not (facts.libvirt and facts.bridge and facts.mac and has_ipv4):
        return
    pairs = {pair.owner: pair for pair in netlink.owned.veths.values()}
    # A VM that is stopped, or that is still in the Linux bridge, must get no entry on the link.
    plugged = {tap.owner for tap in netlink.owned.taps.values() if not tap.master}
    for bridge, link in list_external_links(topology, facts.network):
        pair = pairs.get(Owner(topology.name, link))
        if pair is None:
            continue
        macs = set(_list_macs(topology, facts.network, bridge, plugged.union(pairs)))
        macs.discard(facts.mac)  # An entry for it would replace the bridge's own.
        senders = frozenset(sorted(macs)[:MAX_SENDERS])
        for end in (pair.a, pair.b):
            if end.master == facts.bridge:
                yield end.name, Wanted(_Host(facts.bridge, facts.mac, facts.addresses, senders), pair.owner)


def _list_macs(topology: Topology, network: str, bridge: str, present: Set[Owner]) -> Iterator[str]:
    """Yield the addresses of a network's NICs on a bridge, if their links are among the `present` ones."""
    for link in topology.links:
        for end, peer in link.ways:
            interface = topology.interface(end) if peer == bridge else None
            is_member = interface is not None and interface.network == network
            if is_member and Owner(topology.name, link_id(link)) in present:
                yield topology.endpoint_mac(end)


def _set_link(channel: Channel, device: str, host: _Host, firewall: _Firewall) -> Problem | None:
    skipped_rules = _describe_skipped_rules(device, firewall) if firewall.filters_bridges else ""
    error = _set_filter(channel, device, host, hands_over=firewall.filters_bridges and not skipped_rules)
    if error is not None:
        return Problem("failed", f"cannot set up the ingress filter of {device}: {error}")
    if skipped_rules and _may_translate_back(host):
        return _describe_lost_path(host.bridge, skipped_rules)
    return None


def _set_filter(channel: Channel, device: str, host: _Host, *, hands_over: bool) -> OSError | None:
    try:
        index = socket.if_nametoindex(device)
        bridge = socket.if_nametoindex(host.bridge)
    except OSError as missing:
        return missing
    senders = host.senders if hands_over else frozenset()
    static = fdb.read_static_macs(channel, index)
    # An entry comes before the filter takes its sender's packets, and goes afterwards.
    requests = [ingress_filter.add_qdisc(index), message.set_link("", index=index, mac=host.mac)]
    # Linux also makes an entry for each VLAN of the port (br_fdb_add in net/bridge/br_fdb.c). Only one of
    # them follows a VM into the Linux bridge, so the others do not show that none is missing.
    requests += [fdb.add_static_mac(index, mac) for mac in senders]
    requests.append(ingress_filter.set_hand_over(index, _match_ipv4(senders, host.mac), bridge))
    _, *errors = channel.run(requests)  # The qdisc usually exists.
    for error in channel.run([fdb.delete_static_mac(index, mac) for mac in static - senders]):
        if error is not None and error.errno != errno.ENOENT:
            errors.append(error)
    return next(filter(None, errors), None)


def _match_ipv4(senders: Iterable[str], receiver: str) -> bytes:
    octets = message.mac_bytes(receiver)
    lines: list[bpf.Line] = [
        Instruction(bpf.LOAD_HALF, _ETH_TYPE),
        Instruction(bpf.IF_EQUAL, ETH_TYPE_IPV4, otherwise="other"),
        Instruction(bpf.LOAD_WORD, 0),
        Instruction(bpf.IF_EQUAL, int.from_bytes(octets[:4]), otherwise="other"),
        Instruction(bpf.LOAD_HALF, 4),
        Instruction(bpf.IF_EQUAL, int.from_bytes(octets[4:]), then="senders"),
        "other",
        Instruction(bpf.RETURN, 0),
        "senders",
        Instruction(bpf.LOAD_WORD, _ETH_SOURCE + 2),
    ]
    for sender in sorted(senders):
        lines += _match_sender(sender)
    lines.append(Instruction(bpf.RETURN, 0))
    return bpf.assemble(lines)


def _match_sender(mac: str) -> list[bpf.Line]:
    """Return the instructions that compare a frame's source address with one MAC address.

    They expect that the previous instruction has loaded the last four octets of the source address, and they
    leave those octets loaded if the addresses differ. Each comparison has its own return instruction, because
    a conditional jump can skip at most 255 instructions.
    """
    octets = message.mac_bytes(mac)
    return [
        Instruction(bpf.IF_EQUAL, int.from_bytes(octets[2:]), otherwise=f"after {mac}"),
        Instruction(bpf.LOAD_HALF, _ETH_SOURCE),
        Instruction(bpf.IF_EQUAL, int.from_bytes(octets[:2]), otherwise=f"not {mac}"),
        Instruction(bpf.RETURN, ingress_filter.MATCHES),
        f"not {mac}",
        Instruction(bpf.LOAD_WORD, _ETH_SOURCE + 2),
        f"after {mac}",
    ]
