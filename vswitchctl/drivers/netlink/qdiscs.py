"""Read the egress qdiscs (tc(8), rtnetlink(7)) and the link speeds (sysfs) of devices."""

from collections.abc import Collection
from pathlib import Path
from typing import Final

from pyroute2.netlink import rtnl
from pyroute2.netlink.rtnl.tcmsg import tcmsg

from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.pyroute2_calls import (
    decode_reply,
)

DEVICES: Final = Path("/sys/class/net")


def root_qdiscs(channel: Channel) -> dict[int, str]:
    """Return the kind of each device's root qdisc, such as 'htb', by ifindex.

    The kernel's default qdiscs, which have no handle, are omitted. Raises ApplyError.
    """
    qdiscs = (decode_reply(tcmsg, body) for body in channel.dump(rtnl.RTM_GETQDISC))
    return {
        qdisc["index"]: qdisc.get_attr("TCA_KIND", "")
        for qdisc in qdiscs
        if qdisc["parent"] == rtnl.TC_H_ROOT and _major_number(qdisc["handle"]) != 0
    }


def _major_number(handle: int) -> int:
    return handle >> 16


def link_speeds(names: Collection[str]) -> dict[str, int]:
    """Return the link speed in bit/s of each named device that reports a speed.

    See Documentation/ABI/testing/sysfs-class-net in Linux.
    """
    speeds = {}
    for name in names:
        try:
            megabits = int((DEVICES / name / "speed").read_text())
        except OSError, ValueError:  # Skip a device that is missing or down.
            continue
        if megabits > 0:
            speeds[name] = megabits * 10**6
    return speeds
