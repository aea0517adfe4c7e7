"""A DHCPv6 Decline reveals a duplicate address, but must not let a client flood or forge the log."""

import asyncio
from ipaddress import IPv6Address
from types import SimpleNamespace

from vswitchctl.drivers.dnsmasq import dhcp6_messages as messages
from vswitchctl.drivers.dnsmasq.dhcp6_proxy import Dhcp6Proxy

OWN, FOREIGN = IPv6Address("fd00::11"), IPv6Address("fd00::12")


def test_a_declined_reservation_is_logged_once(tmp_path, caplog) -> None:
    proxy = Dhcp6Proxy(SimpleNamespace(directory=tmp_path, owner="shop/networks/web"), None)

    async def decline(*addresses: IPv6Address) -> None:
        for address in addresses:
            association = messages.Association(messages.IA_NA, bytes(4), [address])
            request = messages.Request(messages.DECLINE, bytes(3), [], [association])
            proxy._warn_of_duplicates(bytes.fromhex("525400000011"), request, [[OWN]])

    asyncio.run(decline(FOREIGN, OWN, OWN))
    (message,) = caplog.messages
    assert "52:54:00:00:00:11 of shop/networks/web has declined its address fd00::11," in message
