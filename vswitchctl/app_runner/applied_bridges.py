"""Meet the bridges that were applied before the apps have started."""

from __future__ import annotations

import logging
from collections.abc import Collection

from vswitchctl.app_runner.launch import Options
from vswitchctl.app_runner.listener import Listener
from vswitchctl.drivers.ovsdb.controller_attempts import restart_attempts
from vswitchctl.errors import Unreachable, UserError

LOG = logging.getLogger(__name__)


def listen_on_loopback(options: Options) -> Listener | None:
    """Listen on the TCP address that the bridges name, unless it may be meant for another controller."""
    addresses = sorted({address for address in options.bridges.values() if address.startswith("tcp:")})
    if len(addresses) > 1:
        LOG.warning("note: the bridges name %s, so choose one with --listen", " and ".join(addresses))
    elif addresses:
        try:
            return Listener(addresses[0], options)
        except UserError as error:
            LOG.warning("note: %s, so its bridges are not served", error.message)
    return None


def call_in(options: Options, addresses: Collection[str]) -> None:
    """Make the bridges that name one of the addresses connect now."""
    bridges = {bridge for bridge, address in options.bridges.items() if address in addresses}
    if not bridges:
        return
    try:
        restart_attempts(options.ovs_remote, bridges)
    except Unreachable as error:
        LOG.warning("note: the bridges may need 8 seconds to connect: %s", error.message)
