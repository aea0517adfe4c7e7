"""Add the addresses that the routers have learned to those that the topologies declare."""

from collections.abc import Iterator, Sequence
from ipaddress import ip_address, ip_network
from typing import Literal

from vswitchctl.cli.common.output import warn_of_missing_hosts, warning_line
from vswitchctl.cli.macs import warn_of_full_ports
from vswitchctl.cli.show.leases import LeasedAddress, read_addresses
from vswitchctl.errors import Unreachable
from vswitchctl.model.views.connections import MacView
from vswitchctl.model.views.objects import InterfaceView
lazy from vswitchctl.cli.show.site import Site


class LearnedAddress(LeasedAddress):
    """An address that the file does not declare. Its holder is an interface, an uplink or a Linux bridge."""

    kind: Literal["learned"]  # type: ignore[assignment]  # The API lists only declared kinds.


class InterfaceInUse(InterfaceView):
    """An interface with the addresses that it was seen to use, if the file gives it none."""

    learned_addresses: tuple[str, ...] = ()


def _read_macs(site: Site, **query: str) -> Sequence[MacView]:
    try:
        with site.client.tolerating_missing_hosts() as missing:
            macs = site.read("/macs", **query)
    except Unreachable as error:
        warning_line(f"cannot list the learned addresses: {error}")
        return ()
    warn_of_missing_hosts(missing)
    warn_of_full_ports(macs)
    return macs


def _routable(view: MacView) -> tuple[str, ...]:
    return tuple(text for text in view.ip if not ip_address(text).is_link_local)


def read_interfaces(site: Site) -> list[InterfaceInUse]:
    interfaces: Sequence[InterfaceView] = site.read("/interfaces")
    macs = () if all(one.addresses for one in interfaces) else _read_macs(site, kind="declared")
    used = {(view.topology, view.entity): _routable(view) for view in macs}
    rows = []
    for one in interfaces:
        learned = () if one.addresses else used.get((one.topology, one.entity), ())
        rows.append(InterfaceInUse(**dict(one), learned_addresses=learned))
    return rows


def read_all_addresses(site: Site) -> list[LeasedAddress]:
    """Return the declared addresses, followed by the learned ones."""
    declared = read_addresses(site)
    return [*declared, *_list_learned(site, declared)]


def _list_learned(site: Site, declared: Sequence[LeasedAddress]) -> Iterator[LearnedAddress]:
    gateways = [row for row in declared if row.kind == "gateway" and row.holder and row.subnet]
    seen = {(row.topology, row.network, row.address) for row in declared}
    known = _read_macs(site) if gateways else ()
    # In an adopted network, a router has an address that no VM knows, and that is not learned either.
    macs = [view for view in known if (view.kind, view.port) != ("declared", "gateway")]
    # Every bridge knows the machine, but only the last one knows the port that leads to it.
    bridges = {view.bridge for view in macs}
    for view in sorted(macs, key=lambda view: (view.kind != "declared", view.port in bridges)):
        for address in view.ip:
            if (view.topology, view.network, address) in seen:
                continue
            seen.add((view.topology, view.network, address))
            for gateway in gateways:
                is_in_network = (gateway.topology, gateway.network) == (view.topology, view.network)
                if is_in_network and ip_address(address) in ip_network(gateway.subnet):
                    yield LearnedAddress(
                        topology=view.topology,
                        network=view.network,
                        kind="learned",
                        number=0,
                        subnet=gateway.subnet,
                        address=address,
                        holder=view.port,
                        entity=view.entity,
                        mac=view.mac,
                        host=view.host,
                    )
