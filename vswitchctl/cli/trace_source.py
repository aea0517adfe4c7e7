"""Find the endpoint that has the IP address from which a trace starts."""

from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple

from vswitchctl.errors import UserError
from vswitchctl.model.entity_id import Section
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.model.views.objects import AddressView

SOURCE_FIELDS: Final = frozenset({"ip_src", "nw_src", "ipv6_src"})


class AddressSource(NamedTuple):
    """The endpoint that has an address, and the fields of --packet that make it send from that address."""

    endpoint: str
    packet: str
    version: int


def find_source(client: Client, text: str, packet: str) -> AddressSource | None:
    """Return the endpoint with the IP address `text`, or None. Raise UserError if there are several."""
    try:
        address = ip_address(text)
    except ValueError:
        return None
    packet_fields = {word.partition("=")[0].strip() for word in packet.split(",")}
    if SOURCE_FIELDS & packet_fields:
        raise UserError(
            f"both the source {text} and --packet give the source address",
            "name the endpoint as the source, or remove the address from --packet",
        )
    rows = client.list("/addresses", AddressView)
    holder = _find_holder(rows, address)
    if holder is None:
        return None
    addresses = {
        row.address
        for row in rows
        if (row.topology, row.entity) == (holder.topology, holder.entity)
        and ip_address(row.address).version == address.version
    }
    # Set the field only if it is needed, because a tenant's token may not set any field.
    if len(addresses) > 1 or holder.kind == "allowed":
        packet = ",".join(filter(None, (packet, f"ip_src={address}")))
    return AddressSource(f"{holder.topology}/{holder.holder}", packet, address.version)


def _find_holder(rows: Sequence[AddressView], address: IPv4Address | IPv6Address) -> AddressView | None:
    matches = [
        row for row in rows if Section.INTERFACES.has(row.entity) and ip_address(row.address) == address
    ]
    holders = {f"{row.topology}/{row.holder}" for row in matches}
    if len(holders) > 1:
        raise UserError(
            f"several endpoints have the IP address {address}: {', '.join(sorted(holders))}",
            "give one of these endpoints as the source",
        )
    return matches[0] if matches else None
