"""Resolve the DNS name that a trace has as its destination, through the DNS service of the source."""

from contextlib import suppress

from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.hosts import Hosts, named_nodes
from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.document.dns_names import parse_dns_name
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.trace import LookupRequest, LookupView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.queries.dhcp import service_addresses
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
    owner = Owner(request.topology, Section.NETWORKS.id(request.network))
    services = loop.snapshot().last_pass.desired.services
    stored = loop.read_intent().get(request.topology)
    namespace = next((name for name, spec in services.items() if spec.owner == owner), None)
    name = as_dns_name(request.name)
    if not name:
        raise UserError(f"'{request.name}' is not a DNS name")
    if namespace is None or stored is None or request.network not in stored.topology.networks:
        raise NotFound(f"network '{request.network}' has no DNS service on host '{loop.host}'")
    # Prefer the service's IPv4 address.
    server = min(
        service_addresses(stored.topology, request.network), key=lambda service: service.address.version
    )
    code, addresses = look_up(namespace, str(server.address), name, request.version)
    return LookupView(code=code, addresses=tuple(addresses))


def resolve_destination(
    loop: LoopHandle, hosts: Hosts, source: Sender, text: str | None, version: int | None
) -> str:
    """Return the address that the source gets for a DNS name, or '' if the text is no such name."""
    name = as_dns_name(text)
    network = source.topology.networks.get(source.network)
    if not name or not source.is_endpoint or network is None:
        return ""
    if named_nodes(hosts.names.intent, text or ""):  # The name of a node takes precedence.
        return ""
    if network.dhcp is None:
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
    if response_code == "REFUSED" and network.dhcp.forward == "listed":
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
