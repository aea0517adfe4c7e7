"""Meet the bridges that were applied before the apps have started."""

import logging
from collections.abc import Collection, Iterator

from vswitchctl.app_runner.launch import Options
from vswitchctl.app_runner.listener import Listener
from vswitchctl.drivers.ovsdb.controller_attempts import restart_attempts
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.document.controllers import APP_ADDRESS, OPENFLOW_PORTS
from vswitchctl.runtime import sandbox

LOG = logging.getLogger(__name__)


def listen_for_daemon(options: Options) -> Iterator[Listener]:
    """Serve `controller: app`, and the bridges' TCP address unless it may be meant for another controller."""
    if not options.ovs_remote:
        return
    addresses = sorted({address for address in options.bridges.values() if address.startswith("tcp:")})
    if len(addresses) > 1:
        LOG.warning("note: the bridges name %s, so choose one with --listen", " and ".join(addresses))
        addresses = []
    elif not addresses and sandbox.is_inside():  # Mininet's switches are not applied, and may come later.
        addresses = [f"tcp:127.0.0.1:{port}" for port in OPENFLOW_PORTS]
    for address in (APP_ADDRESS, *addresses):
        try:
            yield Listener(address, options)
        except UserError as error:
            LOG.warning("note: %s, so its bridges are not served", error.message)


def call_in(options: Options, addresses: Collection[str]) -> None:
    """Make the bridges that name one of the addresses connect now."""
    bridges = {bridge for bridge, address in options.bridges.items() if address in addresses}
    if not bridges:
        return
    try:
        restart_attempts(options.ovs_remote, bridges)
    except Unreachable as error:
        LOG.warning("note: the bridges may need 8 seconds to connect: %s", error.message)
