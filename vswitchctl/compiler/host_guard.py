"""Collect the addresses that neither the routers behind this host nor its DNS rules may reach."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from ipaddress import ip_interface, ip_network

from vswitchctl.model.document.placement import is_here, tunnel_addresses
from vswitchctl.model.state.host_guard import HostGuard, Prefixes, SiteAddresses
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Device
from vswitchctl.topology.queries.dns_names import names_by_acl
from vswitchctl.topology.queries.routing import AnyAddress, AnyNetwork
from vswitchctl.topology.queries.through_host import exits_on, host_port_addresses


def find_host_guard(
    intent: Intent, host: str, devices: Mapping[str, Device], read_site: Callable[[], SiteAddresses]
) -> HostGuard:
    """Return the addresses that this host protects, or an empty guard if nothing could reach them.

    An exit is the way out of a router with `through_host`, whose packets the host's kernel forwards.
    """
    exits = [exit_ for stored in intent.values() for exit_ in exits_on(stored, host)]
    if not exits and not any(names_by_acl(stored.topology) for stored in intent.values()):
        return HostGuard()
    host_ports = _local_host_port_addresses(intent, host)
    device_addresses = [address for device in devices.values() for address in device.addresses]
    own_addresses = set[AnyAddress]()
    for address in (*device_addresses, *host_ports):
        own_addresses.update(_local_addresses(address))
    for exit_ in exits:
        own_addresses.update(transit.host for transit in exit_.transits)
        own_addresses.update(filter(None, [exit_.host_source]))

    tunnel_ends = (text for stored in intent.values() for text in tunnel_addresses(stored.topology).values())
    site = read_site()
    peers = {ip_interface(text).ip for text in tunnel_ends} | site.cluster

    private = [prefix for exit_ in exits for prefix in exit_.private]
    private += (ip_interface(address).network for address in host_ports)

    # A port forward on the host either names one of the host's addresses, or gives only protocol and port.
    named_ports = {port_and_address for exit_ in exits for port_and_address in exit_.port_addresses}
    ports = set[tuple[str, str]]()
    for exit_ in exits:
        address_by_port = dict(exit_.port_addresses)
        ports.update(port for port in exit_.ports if port not in address_by_port)

    return HostGuard(
        own=_sorted(map(ip_network, own_addresses)),
        peers=_sorted(map(ip_network, peers - own_addresses)),
        published=_sorted(map(ip_network, site.published)),
        private=_sorted(private),
        ports=tuple(sorted(ports)),
        named_ports=tuple(sorted(named_ports)),
    )


def _local_host_port_addresses(intent: Intent, host: str) -> list[str]:
    addresses = []
    for stored in intent.values():
        for port_host, address in host_port_addresses(stored.topology):
            if is_here(port_host, host, stored.home):
                addresses.append(address)
    return addresses


def _local_addresses(text: str) -> Iterator[AnyAddress]:
    """Yield the addresses that Linux delivers to a host with this address and prefix length.

    These include the broadcast addresses of IPv4 (fib_add_ifaddr in net/ipv4/fib_frontend.c), and the anycast
    address of an IPv6 router (RFC 4291 section 2.6.1).
    """
    interface = ip_interface(text)
    yield interface.ip
    if interface.network.num_addresses > 2:
        yield interface.network.network_address
        if interface.version == 4:
            yield interface.network.broadcast_address


def _sorted(prefixes: Iterable[AnyNetwork]) -> Prefixes:
    return tuple(sorted(set(prefixes), key=lambda prefix: (prefix.version, prefix)))
