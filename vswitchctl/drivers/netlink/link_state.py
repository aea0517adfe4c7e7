"""Read the link state of devices that other programs have created, bring them up, and set their MTU."""

import errno
import logging
import socket
from collections.abc import Collection, Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from pyroute2 import IPRoute, NetlinkError
from pyroute2.netlink.rtnl import RTM_GETLINK
from pyroute2.netlink.rtnl.ifinfmsg import IFF_LOWER_UP, IFF_UP, ifinfmsg

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.pyroute2_calls import (
    call_iproute,
    decode_reply,
    encode_request,
    to_os_error,
)
from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.state.link_state import LinkState
from vswitchctl.model.state.resources import Owner

LOG = logging.getLogger(__name__)


def read_link_states(names: Collection[str]) -> dict[str, LinkState]:
    """Read the state of devices from the kernel, without a cache and without a lock."""
    if not names:
        return {}
    # Use plain netlink sockets, because opening pyroute2's IPRoute takes 3 ms.
    # Speed matters, because the health checks read link states for each uplink and topology.
    with closing(Channel(0)) as channel:
        return {name: _read_state(channel, name) for name in names}


def has_owner(name: str, owner: Owner) -> bool:
    """Check whether a device exists and carries the mark of an owner, without a cache and without a lock."""
    try:
        return Path("/sys/class/net", name, "ifalias").read_bytes().strip() == owner.alias.encode()
    except OSError:
        return False


def set_mtus(mtus: Mapping[str, int]) -> dict[str, str]:
    """Set the MTU of each device that still exists, and return the kernel's reason for each refusal."""
    errors = _set_links({name: {"mtu": mtu} for name, mtu in mtus.items()})
    return {name: str(error) for name, error in errors.items() if error.errno != errno.ENODEV}


def _set_links(settings: Mapping[str, Mapping[str, Any]]) -> dict[str, OSError]:
    """Change the settings of each named device, and return the errors of the devices that failed."""

    def set_all(iproute: IPRoute) -> dict[str, OSError]:
        errors = {}
        for name, values in settings.items():
            try:
                iproute.link("set", ifname=name, **values)
            except NetlinkError as error:
                errors[name] = to_os_error(error)
        return errors

    return call_iproute(set_all) if settings else {}


def _read_state(channel: Channel, name: str) -> LinkState:
    try:
        request = encode_request(ifinfmsg, RTM_GETLINK, {"index": channel.index(name)}, {})
        flags = decode_reply(ifinfmsg, channel.ask(request))["flags"]
    except OSError as error:
        if error.errno != errno.ENODEV:
            raise
        return LinkState.MISSING
    if not flags & IFF_UP:
        return LinkState.DISABLED
    # Read the carrier from IFF_LOWER_UP, because IFF_RUNNING is updated later (operstates.rst in Linux).
    return LinkState.UP if flags & IFF_LOWER_UP else LinkState.NO_CARRIER


class UplinkDevices:
    """Brings up new uplink devices, because Open vSwitch does not bring up its ports itself.

    Each device is brought up only once, so that an administrator can set it down later. A state file
    remembers the handled devices across daemon restarts. Put that file in a directory that is cleared at
    boot, such as /run.
    """

    def __init__(self, file: Path) -> None:
        self._file = SavedModel(
            file, dict[str, int], "a restarted daemon may bring up an uplink that was set down"
        )
        self._brought_up = self._file.read() or {}

    def take(self, names: Collection[str]) -> None:
        """Bring up newly added uplink devices, and save the current list of uplinks in a state file."""
        indexes = {}
        for name in names:
            with suppress(OSError):  # Skip a device that no longer exists.
                indexes[name] = socket.if_nametoindex(name)
        if indexes == self._brought_up:
            return
        new_devices = [name for name, index in indexes.items() if self._brought_up.get(name) != index]
        for name, error in _set_links({name: {"state": "up"} for name in new_devices}).items():
            # A warning is enough, because the health checks will report that the device is down.
            LOG.warning("cannot bring up uplink device %s: %s", name, error.strerror)
        self._brought_up = indexes
        self._file.save(indexes)
