"""verify --probe: compare real packets with the reachability matrix that the topology implies."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from vswitchctl.diagnostics.verification.expected_matrix import ExpectedMatrix, Verdict, in_words
from vswitchctl.diagnostics.verification.probe import observe
from vswitchctl.diagnostics.verification.probe_traffic import ProbeReplies, ProbeRequest, asks, probe_traffic
from vswitchctl.diagnostics.verification.sample import SampledPacket, chosen
from vswitchctl.drivers.netns import NETNS_DIR
from vswitchctl.errors import UserError
from vswitchctl.model.document.placement import HOME, placement
from vswitchctl.model.topology import Namespace, Topology, split_end
from vswitchctl.model.views.verify import DifferenceView, ProbeView
from vswitchctl.topology.queries.traffic_classes import ICMP, ICMPV6, Traffic

if TYPE_CHECKING:
    from vswitchctl.diagnostics.verification.reachability import Observations, Pair


def probe_differences(
    implied: ExpectedMatrix, sources: Sequence[str], targets: Sequence[str], limit: int
) -> tuple[ProbeView, tuple[DifferenceView, ...]]:
    """Of endpoints of namespaces only: nothing sends or answers probes inside a guest.

    Only the namespaces of this host send packets. They ping the endpoints of other hosts that they should
    reach. Raises UserError if this host has none of the namespaces, or if the caller is not root.
    """
    topology = implied.topology
    asking, asked = (
        [end for end in ends if isinstance(topology.nodes[split_end(end)[0]], Namespace)]
        for ends in (sources, targets)
    )
    absent = _namespaces_elsewhere(topology)
    asking = [end for end in asking if split_end(end)[0] not in absent]
    local = {end for end in asked if split_end(end)[0] not in absent}
    sample = chosen(implied, asking, asked, limit)
    questions = [
        (packet.source, packet.to, implied.traffic[packet.traffic])
        for packet in sample.questions
        if packet.to in local or _is_allowed_ping(implied, packet)
    ]
    packets = asks(topology, questions)
    number = {traffic: at for at, traffic in enumerate(implied.traffic)}
    wanted = {
        ask: [end for end in ends if _verdict(implied, ask, end, number).reaches]
        for ask, ends in packets.items()
    }
    heard = probe_traffic(
        topology, packets, {ask: ends for ask, ends in wanted.items() if ends}, absent=absent
    )
    found = [
        *_by_packets(implied, packets, heard, number),
        *_by_frames(implied, asking, sorted(local), absent),
    ]
    view = ProbeView(
        asked=len(packets) - len(heard.unasked),
        answered=len(heard.answered),
        sample=sample.words,
        unasked=(*sorted(set(heard.unasked.values())), *([_not_probed(topology, absent)] if absent else [])),
    )
    return view, tuple(found)


def _namespaces_elsewhere(topology: Topology) -> frozenset[str]:
    """Return the namespaces that this host does not have. Raise UserError if it has none of them."""
    namespaces = {name for name, node in topology.nodes.items() if isinstance(node, Namespace)}
    absent = frozenset(name for name in namespaces if not (NETNS_DIR / name).exists())
    if absent and absent == namespaces:
        raise UserError(
            (
                f"--probe sends packets from the namespaces of this host, but topology '{topology.name}' "
                "has no namespace on this host"
            ),
            f"run the command on {_host_words(topology, absent)}, or leave out --probe",
        )
    return absent if topology.hosts else frozenset()


def _host_words(topology: Topology, nodes: Collection[str]) -> str:
    places = placement(topology)
    hosts = sorted({places.get(node, "") for node in nodes} - {HOME, ""})
    return f"host {' or '.join(hosts)}" if hosts else "the host that has the topology's namespaces"


def _not_probed(topology: Topology, absent: Collection[str]) -> str:
    return (
        "This command cannot send probes from namespaces on other hosts. Those namespaces were tested only "
        "as ping destinations. To send probes from those namespaces, run the command on "
        f"{_host_words(topology, absent)}."
    )


def _is_allowed_ping(implied: ExpectedMatrix, packet: SampledPacket) -> bool:
    is_ping = implied.traffic[packet.traffic].protocol in (ICMP, ICMPV6)
    return is_ping and implied.verdicts(packet.source, packet.to)[packet.traffic].reaches


def _verdict(implied: ExpectedMatrix, ask: ProbeRequest, to: str, number: Mapping[Traffic, int]) -> Verdict:
    return implied.verdicts(ask.source, to)[number[ask.traffic]]


def _by_packets(
    implied: ExpectedMatrix,
    packets: Mapping[ProbeRequest, Sequence[str]],
    heard: ProbeReplies,
    number: Mapping[Traffic, int],
) -> Iterator[DifferenceView]:
    for ask, ends in packets.items():
        answered = heard.answered.get(ask, set())
        if ask in heard.unasked:
            continue
        for end in dict.fromkeys((*ends, *sorted(answered))):
            if implied.endpoints[end].node == implied.endpoints[ask.source].node:
                continue
            question = SampledPacket(ask.source, end, number[ask.traffic])
            if (end in answered) != implied.verdicts(ask.source, end)[question.traffic].reaches:
                others = ", ".join(sorted(answered - {end}))
                said = f"replies come from {others}" if others else "no endpoint replies"
                yield _view(implied, question, f"{end} replies" if end in answered else said)


def _by_frames(
    implied: ExpectedMatrix, asking: Sequence[str], asked: Sequence[str], absent: Collection[str]
) -> Iterator[DifferenceView]:
    frame = len(implied.traffic) - 1
    pairs: dict[Pair, bool] = {
        (a, b): implied.verdicts(a, b)[frame].reaches
        for a in asking
        for b in asked
        if implied.endpoints[a].node != implied.endpoints[b].node
    }

    def complete(seen: Observations) -> bool:
        return all(pair in seen.heard for pair, reaches in pairs.items() if reaches)

    heard = observe(implied.topology, complete, absent=absent).heard
    for pair, reaches in pairs.items():
        if (pair in heard) != reaches:
            found = (
                f"endpoint {pair[1]} received the frame"
                if pair in heard
                else f"endpoint {pair[1]} did not receive the frame"
            )
            yield _view(implied, SampledPacket(*pair, frame), found)


def _view(implied: ExpectedMatrix, question: SampledPacket, found: str) -> DifferenceView:
    verdict = implied.verdicts(question.source, question.to)[question.traffic]
    source, to = implied.endpoints[question.source], implied.endpoints[question.to]
    return DifferenceView(
        source=question.source,
        to=question.to,
        traffic=implied.traffic[question.traffic].text,
        expected=verdict.reaches,
        reason=in_words(verdict, source, to),
        shown_by="packets",
        found=found,
    )
