"""Compile the DHCPv4 lines of dnsmasq's options file."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from vswitchctl.features.dhcp import option_encoding as option
from vswitchctl.features.dhcp.reply_options import NetworkReplies, Reply
from vswitchctl.model.document.dhcp import ClientDhcp
from vswitchctl.topology.queries.dhcp import Reservation
from vswitchctl.topology.queries.routing import AnyNetwork

_NAMES: Final = {
    option.ROUTER: "option:router",
    option.MTU: "option:mtu",
    option.NTP: "option:ntp-server",
    option.BOOT_FILE: "option:bootfile-name",
    option.DOMAIN_SEARCH: "option:domain-search",
    option.ROUTES: "option:classless-static-route",
}

OWN_OPTIONS: Final = "own"
"""This dnsmasq tag marks clients that get individual DHCP options instead of the subnet's options."""


def client_tag(reservation: Reservation) -> str:
    """Return the dnsmasq tag for one client's DHCP options, which is its MAC address without colons."""
    return reservation.mac.replace(":", "")


def client_lines(replies: NetworkReplies, reservations: Iterable[Reservation]) -> dict[str, list[str]]:
    """Return the dnsmasq option lines of each endpoint that needs individual options, by MAC address."""
    lines = {}
    for reservation in reservations:
        reached = replies.reached_otherwise(reservation.end, reservation.options)
        if reservation.options is None and not reached:
            continue
        address = next((address for address in reservation.addresses if address.version == 4), None)
        subnet = next((subnet for subnet in replies.routers if address and address in subnet), None)
        if subnet is not None:
            reply = replies.reply(subnet, reservation.options, reached)
            condition = f"tag:{client_tag(reservation)},"
            lines[reservation.mac] = [
                *_lines(reply, condition),
                *_boot_server(reservation.options, condition),
            ]
    return lines


def subnet_lines(
    replies: NetworkReplies, settings: ClientDhcp, tags: Mapping[AnyNetwork, str]
) -> Iterator[str]:
    """Yield the dnsmasq lines that set the default DHCP options of each subnet.

    `tags` maps each subnet to its dnsmasq tag, and is empty if the network has only one subnet.
    """
    for subnet in replies.routers:
        condition = f"tag:{tags[subnet]}," if subnet in tags else ""
        yield from _lines(replies.reply(subnet), f"tag:!{OWN_OPTIONS},{condition}")
    yield from _boot_server(settings, "")


def _lines(reply: Reply, condition: str) -> Iterator[str]:
    for number, value in reply.options.items():
        name = _NAMES.get(number, number)
        # An empty router option stops dnsmasq from advertising its own address as the default gateway.
        yield f"{condition}{name},{value.text}" if value.text else f"{condition}{name}"


def _boot_server(settings: ClientDhcp | None, condition: str) -> Iterator[str]:
    if settings is not None and settings.boot_server:
        yield f"{condition}option:server-ip-address,{settings.boot_server}"
