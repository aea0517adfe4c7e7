"""Resolve the DNS name that a trace has as its destination, through the DNS service of the source."""

from collections.abc import Callable
from contextlib import suppress

from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.host_bridges import list_host_bridges
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.document.dns_names import parse_dns_name
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.trace import LookupRequest, LookupView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.queries.dhcp import service_addresses
from vswitchctl.topology.resolved.lookup import named_nodes
from vswitchctl.topology.resolved.networks import resolve_network
lazy from vswitchctl.drivers.dnsmasq.service_lookup import look_up


def as_dns_name(text: str | None) -> str:
    """Return the text as a DNS name, or '' if it cannot be one."""
    with suppress(ValueError):
        name = parse_dns_name(text)
        last_label = name.split(".")[-1]
        # A wildcard names no single host, and a text that ends in a number is an IPv4 address.
        if "*" not in name and not last_label.isdecimal():
            return name
    return ""


def look_up_here(loop: LoopHandle, request: LookupRequest) -> LookupView:
    """Ask the DNS service of a network on this host. Raises NotFound, UserError or Unreachable."""
    name = as_dns_name(request.name)
    if not name:
        raise UserError(f"'{request.name}' is not a DNS name")
    code, addresses = look_up(*_find_service(loop, request), name, request.version)
    return LookupView(code=code, addresses=tuple(addresses))


def _find_service(loop: LoopHandle, request: LookupRequest) -> tuple[str, str]:
    """Return the namespace from which a DNS service is asked, and its address. Raises NotFound."""
    stored = loop.read_intent().get(request.topology)
    if stored is not None and request.network in stored.topology.networks:
        owner = Owner(request.topology, Section.NETWORKS.id(request.network))
        for namespace, spec in loop.snapshot().last_pass.desired.services.items():
            if spec.owner == owner:
                addresses = (found.address for found in service_addresses(stored.topology, request.network))
                return namespace, str(min(addresses, key=lambda address: address.version))
        resolver = resolve_network(stored, request.network).libvirts_resolver
        if resolver and any(
            found.network == request.network for found in list_host_bridges(stored, loop.host)
        ):
            return "", resolver
    raise NotFound(f"network '{request.network}' has no DNS service on host '{loop.host}'")


def resolve_destination(
    loop: LoopHandle,
    hosts: Hosts,
    source: Sender,
    text: str | None,
    version: int | None,
    find_loss: Callable[[str], str],
) -> str:
    """Return the address that the source gets for a DNS name, or '' if the text is no such name.

    `find_loss` says why the source's query would not reach a server, because ACLs exempt only our own.
    """
    name = as_dns_name(text)
    network = source.topology.networks.get(source.network)
    if not name or not source.is_endpoint or network is None:
        return ""
    if named_nodes(hosts.names.intent, text or ""):  # The name of a node takes precedence.
        return ""
    resolver = resolve_network(source.stored, source.network).libvirts_resolver
    if resolver and (loss := find_loss(resolver)):
        raise NotFound(
            f"'{text}' is not a node, and {source.end} cannot ask libvirt's DNS service for it: {loss}",
            f"allow UDP port 53 to {resolver}, or give an IP address",
        )
    if network.dhcp is None and not resolver:
        raise NotFound(
            f"'{text}' is not a node, and network '{source.network}' has no DNS service to resolve it",
            "give an endpoint or an IP address",
        )
    remote_host = hosts.host_of(source.bridge)
    response_code = ""
    # Unless an IP version was requested, try each version in which the source has an address.
    families = [version] if version else [family for family in (4, 6) if source.addresses(family)]
    for family in families:
        request = LookupRequest(
            topology=source.topology.name, network=source.network, name=name, version=family
        )
        view = hosts.look_up(remote_host, request) if remote_host else look_up_here(loop, request)
        if view.addresses:
            return view.addresses[0]
        response_code = view.code
    if response_code == "REFUSED" and network.dhcp and network.dhcp.forward == "listed":
        raise NotFound(
            f"the DNS service of network '{source.network}' refuses {name}, because it has 'forward: listed' "
            "and no rule lists that name",
            f"to allow it, add a rule with 'to: {{dns: {name}}}'",
        )
    reason = "it has no address" if response_code in ("", "NOERROR") else f"the reply is {response_code}"
    raise NotFound(
        f"'{text}' is not a node, and the DNS service of network '{source.network}' cannot resolve it: "
        f"{reason}",
        "check the name, or give an IP address",
    )
