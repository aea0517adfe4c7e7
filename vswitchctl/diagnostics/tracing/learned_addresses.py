"""Give a traced packet the addresses that its endpoints really have, if the topology declares none."""

from collections.abc import Iterable
from ipaddress import ip_address, ip_interface

from vswitchctl.diagnostics.flows.learned_addresses import LearnedAddresses
from vswitchctl.diagnostics.flows.packet_fields import Headers, protocol_word
from vswitchctl.diagnostics.flows.vm_addresses import find_vm_addresses
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.packet import address_of, infer_ip_version
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.topology.queries.virtual_ips import possible_holders

_FIELDS = {4: ("nw_src", "nw_dst"), 6: ("ipv6_src", "ipv6_dst")}


def with_learned_addresses(
    headers: Headers,
    request: TraceRequest,
    source: Sender,
    to: Sender | None,
    hosts: Hosts,
    local: LearnedAddresses,
) -> Headers:
    """Add the source and destination address that the user has not given."""
    is_ip = request.protocol != "any" and "dl_type" not in headers and protocol_word(headers) != "arp"
    ends = [end for end in (source, to) if end is not None and end.is_endpoint]
    if not is_ip or all(end.ip_interfaces for end in ends):
        return headers
    own = _list_addresses(source, hosts, local)
    # Virtual IPs come last, because another endpoint may have taken them.
    own.sort(key=lambda text: source.end in possible_holders(source.topology, source.network, text))
    given = address_of(request.to)
    peers = [given] if given else _list_addresses(to, hosts, local)
    chosen = infer_ip_version(request, headers)
    for version in [chosen] if chosen else _FIELDS:
        source_field, destination_field = _FIELDS[version]
        sender = headers.get(source_field) or _first_of(own, version)
        receiver = headers.get(destination_field) or _first_of(peers, version)
        if sender and receiver:
            # A declared address is chosen later, as the sender would choose it.
            learned = {} if source.ip_interfaces else {source_field: sender}
            if to is not None and not to.ip_interfaces and not given:
                learned[destination_field] = receiver
            return learned | headers
    return headers


def _first_of(addresses: Iterable[str], version: int) -> str:
    return next((text for text in addresses if ip_address(text).version == version), "")


def _list_addresses(end: Sender | None, hosts: Hosts, local: LearnedAddresses) -> list[str]:
    if end is None or not end.is_endpoint:
        return []
    if end.ip_interfaces:
        return [*end.addresses(4), *end.addresses(6)]
    host = hosts.host_of(end.bridge)
    if not host and (known := find_vm_addresses(local.loop, end.stored, [end.end]).get(end.end)):
        return [str(one.ip) for one in map(ip_interface, known.texts) if not one.is_link_local]
    if not host:
        return local.of(end.stored, end.network, end.mac, end.bridge)
    views = hosts.declared_macs(host, end.topology.name, end.mac)
    addresses = [text for view in views if view.port == end.end for text in view.ip]
    return [text for text in addresses if not ip_address(text).is_link_local]
