"""Check that the kernel of this host can carry encrypted tunnels."""

import socket
from contextlib import closing, suppress

from pyroute2.netlink import CTRL_CMD_GETFAMILY, GENL_ID_CTRL, NETLINK_GENERIC, ctrlmsg

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.pyroute2_calls import encode_request
from vswitchctl.drivers.netlink.wireguard.device import IPV4_SETTINGS, is_owned, read_device
from vswitchctl.errors import Conflict
from vswitchctl.topology.queries.encryption import WIREGUARD_DEVICE, WIREGUARD_PORT


def check_wireguard_is_available() -> None:
    """Raise Conflict if the kernel lacks WireGuard, or if another program uses its device name or port."""
    link = read_device()
    if link is None:
        if not has_module():
            raise Conflict(
                "the kernel does not support WireGuard", "install a kernel that has the module 'wireguard'"
            )
        check_port(WIREGUARD_PORT)
    elif not is_owned(link):
        raise Conflict(
            f"another program has created a device with the name '{WIREGUARD_DEVICE}'",
            "rename or delete that device",
        )


def check_loopback_is_private() -> None:
    """Raise Conflict if a device other than WireGuard accepts packets for loopback addresses."""
    for directory in sorted(IPV4_SETTINGS.iterdir()):
        if directory.name in ("lo", WIREGUARD_DEVICE):
            continue
        with suppress(FileNotFoundError):  # The device may have been deleted in the meantime.
            if int((directory / "route_localnet").read_text()):
                setting = f"net/ipv4/conf/{directory.name}/route_localnet"
                raise Conflict(
                    f"the kernel setting {setting} lets the host accept forged, unencrypted tunnel packets",
                    f"turn the setting off: sysctl {setting}=0",
                )


def has_module() -> bool:
    """Look up WireGuard's netlink family, which loads the module (see net/netlink/genetlink.c)."""
    fields = {"cmd": CTRL_CMD_GETFAMILY, "version": 1}
    with closing(Channel(0, NETLINK_GENERIC)) as channel:
        try:
            channel.ask(encode_request(ctrlmsg, GENL_ID_CTRL, fields, {"CTRL_ATTR_FAMILY_NAME": "wireguard"}))
        except OSError:
            return False
    return True


def check_port(port: int) -> None:
    """Raise Conflict if a UDP port of the host is in use."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind(("", port))
        except OSError as error:
            raise Conflict(
                f"WireGuard cannot use UDP port {port}: {error.strerror}",
                f"stop the program that this command shows: ss -ulpn sport = {port}",
            ) from error
