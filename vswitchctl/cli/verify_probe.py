"""The `verify --probe` command, which sends real packets and compares the results with the topology."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from vswitchctl.diagnostics.verification.expected_matrix import ExpectedMatrix
from vswitchctl.diagnostics.verification.probe import observe
from vswitchctl.diagnostics.verification.probe_traffic import (
    ProbeReplies,
    ProbeRequest,
    build_probe_requests,
    probe_traffic,
)
from vswitchctl.diagnostics.verification.sample import SampledPacket, choose_sample
from vswitchctl.diagnostics.verification.verdicts import Verdict, explain_verdict
from vswitchctl.drivers.netns import NETNS_DIR
from vswitchctl.errors import UserError
from vswitchctl.model.document.nodes import has_own_namespace
from vswitchctl.model.document.placement import HOME, placement
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.ip_protocols import ICMP, ICMPV6
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.verify import DifferenceView, ProbeView
from vswitchctl.topology.queries.traffic_classes import Traffic

if TYPE_CHECKING:
    from vswitchctl.diagnostics.verification.reachability import Observations, Pair


def probe_differences(
    implied: ExpectedMatrix, sources: Sequence[str], targets: Sequence[str], limit: int
) -> tuple[ProbeView, tuple[DifferenceView, ...]]:
    """Test reachability with real packets, and return a summary and the unexpected results.

    The packets are sent from this host's network namespaces. Namespaces on other hosts are only pinged, and
    only if the topology allows the ping. VMs are skipped, because vswitchctl cannot run a probe inside a VM.

    Raise UserError if the topology has no namespace on this host, or if the caller is not root.
    """
    topology = implied.topology
    senders, receivers = (
        [endpoint for endpoint in endpoints if has_own_namespace(topology.nodes[split_end(endpoint).node])]
        for endpoints in (sources, targets)
    )
    absent = _namespaces_elsewhere(topology)
    senders = [endpoint for endpoint in senders if split_end(endpoint).node not in absent]
    local = {endpoint for endpoint in receivers if split_end(endpoint).node not in absent}
    sample = choose_sample(implied, senders, receivers, limit)
    test_cases = [
        (packet.source, packet.to, implied.traffic[packet.traffic])
        for packet in sample.questions
        if packet.to in local or _is_allowed_ping(implied, packet)
    ]
    packets = build_probe_requests(topology, test_cases)
    traffic_index = {traffic: index for index, traffic in enumerate(implied.traffic)}
    expected = {
        probe: [
            endpoint for endpoint in endpoints if _verdict(implied, probe, endpoint, traffic_index).reaches
        ]
        for probe, endpoints in packets.items()
    }
    replies = probe_traffic(
        topology,
        packets,
        {probe: endpoints for probe, endpoints in expected.items() if endpoints},
        absent=absent,
    )
    differences = [
        *_compare_ip_probes(implied, packets, replies, traffic_index),
        *_compare_frame_probes(implied, senders, sorted(local), absent),
    ]
    view = ProbeView(
        asked=len(packets) - len(replies.unasked),
        answered=len(replies.answered),
        sample=sample.words,
        unasked=(
            *sorted(set(replies.unasked.values())),
            *([_not_probed(topology, absent)] if absent else []),
        ),
    )
    return view, tuple(differences)


def _namespaces_elsewhere(topology: Topology) -> frozenset[str]:
    """Return the topology's network namespaces that are on other hosts.

    Raise UserError if none of the namespaces is on this host.
    """
    namespaces = {name for name, node in topology.nodes.items() if has_own_namespace(node)}
    absent = frozenset(name for name in namespaces if not (NETNS_DIR / name).exists())
    if absent and absent == namespaces:
        raise UserError(
            (
                f"--probe sends packets from the namespaces of this host, but topology '{topology.name}' "
                "has no namespace on this host"
            ),
            f"run the command on {_format_hosts(topology, absent)}, or leave out --probe",
        )
    return absent if topology.hosts else frozenset()


def _format_hosts(topology: Topology, nodes: Collection[str]) -> str:
    places = placement(topology)
    hosts = sorted({places.get(node, "") for node in nodes} - {HOME, ""})
    return f"host {' or '.join(hosts)}" if hosts else "the host that has the topology's namespaces"


def _not_probed(topology: Topology, absent: Collection[str]) -> str:
    return (
        "This command cannot send probes from namespaces on other hosts. Those namespaces were tested only "
        "as ping destinations. To send probes from those namespaces, run the command on "
        f"{_format_hosts(topology, absent)}."
    )


def _is_allowed_ping(implied: ExpectedMatrix, packet: SampledPacket) -> bool:
    is_ping = implied.traffic[packet.traffic].protocol in (ICMP, ICMPV6)
    return is_ping and implied.verdicts(packet.source, packet.to)[packet.traffic].reaches


def _verdict(implied: ExpectedMatrix, ask: ProbeRequest, to: str, number: Mapping[Traffic, int]) -> Verdict:
    return implied.verdicts(ask.source, to)[number[ask.traffic]]


def _compare_ip_probes(
    implied: ExpectedMatrix,
    packets: Mapping[ProbeRequest, Sequence[str]],
    heard: ProbeReplies,
    number: Mapping[Traffic, int],
) -> Iterator[DifferenceView]:
    for probe, endpoints in packets.items():
        responders = heard.answered.get(probe, set())
        if probe in heard.unasked:
            continue
        for endpoint in dict.fromkeys((*endpoints, *sorted(responders))):
            if implied.endpoints[endpoint].node == implied.endpoints[probe.source].node:
                continue
            packet = SampledPacket(probe.source, endpoint, number[probe.traffic])
            if (endpoint in responders) != implied.verdicts(probe.source, endpoint)[packet.traffic].reaches:
                others = ", ".join(sorted(responders - {endpoint}))
                outcome = f"replies come from {others}" if others else "no endpoint replies"
                yield _build_difference(
                    implied, packet, f"{endpoint} replies" if endpoint in responders else outcome
                )


def _compare_frame_probes(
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

    received = observe(implied.topology, complete, absent=absent).heard
    for pair, reaches in pairs.items():
        if (pair in received) != reaches:
            outcome = (
                f"endpoint {pair[1]} received the frame"
                if pair in received
                else f"endpoint {pair[1]} did not receive the frame"
            )
            yield _build_difference(implied, SampledPacket(*pair, frame), outcome)


def _build_difference(implied: ExpectedMatrix, question: SampledPacket, found: str) -> DifferenceView:
    verdict = implied.verdicts(question.source, question.to)[question.traffic]
    source = implied.endpoints[question.source]
    to = implied.endpoints[question.to]
    return DifferenceView(
        source=question.source,
        to=question.to,
        traffic=implied.traffic[question.traffic].text,
        expected=verdict.reaches,
        reason=explain_verdict(verdict, source, to),
        shown_by="packets",
        found=found,
    )
