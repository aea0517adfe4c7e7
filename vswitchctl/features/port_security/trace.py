"""Explain why port security dropped a traced packet.

The OpenFlow table alone does not reveal the reason, because one table checks both MAC and IP addresses (see
`openflow_apps/port_security/app.py`).
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from vswitchctl.diagnostics.flows.packet_fields import Headers, compatible, headers_to_known_fields
from vswitchctl.diagnostics.tracing.decision import Decision, Drop
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.feature_hooks import (
    StageDefinition,
    StageSteps,
    TraceHooks,
)
from vswitchctl.diagnostics.tracing.stages.context import Context
from vswitchctl.model.views.trace import Stage
from vswitchctl.pipeline.tables import (
    PORT_SECURITY,
    SOURCE_ADDRESS,
)
from vswitchctl.pipeline.trace_text import TraceStep
from vswitchctl.topology.queries.owned_subnets import owned_subnets

_DHCP_SERVER = "may not act as a DHCP server without 'dhcp_server: true'"
_ROUTER = "may not send router advertisements or redirects without 'router: true'"
_DROP_REASONS = {
    **dict.fromkeys(("tp_src=67", "tp_dst=68", "tp_src=547", "tp_dst=546"), _DHCP_SERVER),
    # The register has the source port and the destination port of a fragment.
    **{f"metadata={port:#x}/0xffff": _DHCP_SERVER for port in (67, 547)},
    **{f"metadata={port:#x}0000/0xffff0000": _DHCP_SERVER for port in (68, 546)},
    **dict.fromkeys(("icmp_type=134", "icmp_type=137"), _ROUTER),
    "nw_proto=0": "may not send an IPv6 packet that hides its protocol",
    "dl_dst=01:80:c2:00:00:00": "may not send spanning tree BPDUs",
    "nd_target=::": "may not send a neighbour solicitation without a target address",
}
"""The explanations for packet types that port security drops regardless of their source address.

Each key is a match condition of the dropping flow, such as 'tp_src=67' for DHCP server packets.
"""

_INNER_MACS = {"arp_sha": "ARP", "nd_sll": "neighbour discovery", "nd_tll": "neighbour discovery"}
_CLAIMED_ADDRESSES = {"arp_spa": "ARP", "nd_target": "a neighbour advertisement"}


def explain_refusal(step: TraceStep, fields: Headers, source: Sender) -> tuple[Sender, str]:
    """Return the interface that sent the packet, and what it may not do, as in 'may not send ...'."""
    vlan_interface = f"{source.end}.{fields.get('dl_vlan')}"
    if source.is_endpoint and source.topology.interface(vlan_interface) is not None:
        source = replace(source, end=vlan_interface)
    if step.table != PORT_SECURITY.id:
        if "arp_spa" in fields:
            return source, _wrong_address("arp_spa", fields, source, claimed_in="ARP")
        field = "nw_src" if "nw_src" in fields else "ipv6_src"
        return source, _wrong_address(field, fields, source)
    for condition in step.match.split(","):
        if condition in _DROP_REASONS:
            return source, _DROP_REASONS[condition]
    return source, _wrong_mac_or_claim(fields, source)


def _wrong_mac_or_claim(fields: Headers, source: Sender) -> str:
    macs = _allowed_macs(source)
    if _is_none_of("dl_src", fields, macs):
        reason = f"may not send from MAC address {fields['dl_src']}"
        return _with_alternatives(reason, macs)
    sending_macs = [mac for mac in macs if not _is_none_of("dl_src", fields, [mac])]
    for field, protocol in _INNER_MACS.items():
        if _is_none_of(field, fields, sending_macs):
            reason = f"may not use MAC address {fields[field]} in {protocol}"
            return _with_alternatives(reason, macs)
    for field, protocol in _CLAIMED_ADDRESSES.items():
        if field in fields:
            return _wrong_address(field, fields, source, claimed_in=protocol)
    return "may not send from the packet's source MAC and IP addresses"


def _wrong_address(field: str, fields: Headers, source: Sender, claimed_in: str = "") -> str:
    if field not in fields:  # Use a generic message if the kernel datapath did not report the address.
        return "may not send from this IP address"
    if claimed_in:
        reason = f"may not claim IP address {fields[field]} in {claimed_in}"
    else:
        reason = f"may not send from IP address {fields[field]}"
    version = 6 if ":" in fields[field] else 4
    allowed = _allowed_addresses(source, version, fields)
    interface = source.interface
    if interface is not None and not interface.ip:
        return _with_alternatives(reason, [*allowed, f"a free address of network {interface.network}"])
    if source.is_endpoint and not allowed:
        return "; ".join((reason, f"the endpoint has no IPv{version} address"))
    return _with_alternatives(reason, allowed)


def _allowed_macs(source: Sender) -> list[str]:
    interface = source.interface
    if interface is None:
        return []
    return list(dict.fromkeys([source.mac, *(pair.mac for pair in interface.allowed if pair.mac)]))


def _allowed_addresses(source: Sender, version: int, fields: Headers) -> list[str]:
    """Return the addresses that the interface may use together with the packet's source MAC address."""
    interface = source.interface
    if interface is None:
        return []
    pairs = [(source.mac, None), *((pair.mac or source.mac, pair.ip) for pair in interface.allowed)]
    own = [*source.addresses(version), *owned_subnets(source.topology, interface)]
    addresses: list[str] = []
    for mac, allowed in pairs:
        if not _is_none_of("dl_src", fields, [mac]):
            addresses += [allowed] if allowed else own
    return [address for address in dict.fromkeys(addresses) if (":" in address) == (version == 6)]


def _is_none_of(field: str, fields: Headers, macs: Sequence[str]) -> bool:
    """Return whether the packet has the given MAC address field and the field matches none of `macs`.

    The comparison respects a bit mask in the field's value.
    """
    return field in fields and not any(
        compatible(
            headers_to_known_fields({"dl_src": fields[field]}), headers_to_known_fields({"dl_src": mac})
        )
        for mac in macs
    )


def _with_alternatives(reason: str, addresses: Sequence[str]) -> str:
    if not addresses:
        return reason
    return "; ".join((reason, f"the endpoint may use {' or '.join(addresses)}"))


def _explain_drop(drop: Drop) -> Decision:
    sender, refusal = explain_refusal(drop.step, drop.packet.fields, drop.source)
    reason = f"endpoint {sender.end} {refusal}{drop.origins.line(sender.owner)}"
    brief = f"port security: the source {refusal}"
    return Decision("dropped", f"dropped by port security: {reason}", drop.last, reason=reason, brief=brief)


def _drop_stages(context: Context, steps: StageSteps) -> Iterator[Stage]:
    """Yield a trace stage if port security drops the packet, and nothing otherwise."""
    if context.dropping_step in steps.numbers:
        yield context.drop_stage("port-security", context.dropping_step, (context.source.owner, 0))


HOOKS = TraceHooks(
    stages=(StageDefinition("port-security", (PORT_SECURITY, SOURCE_ADDRESS), _drop_stages),),
    drops=dict.fromkeys((PORT_SECURITY.id, SOURCE_ADDRESS.id), _explain_drop),
)
