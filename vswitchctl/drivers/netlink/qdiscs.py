"""Egress queueing disciplines (qdiscs) and link speeds of devices: tc(8), rtnetlink(7), sysfs."""

from __future__ import annotations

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
    """Index of a device -> the kind of its root qdisc, as 'htb'.

    The kernel's defaults, which have no handle, are left out. Raises ApplyError.
    """
    qdiscs = (decode_reply(tcmsg, body) for body in channel.dump(rtnl.RTM_GETQDISC))
    return {
        qdisc["index"]: qdisc.get_attr("TCA_KIND", "")
        for qdisc in qdiscs
        if qdisc["parent"] == rtnl.TC_H_ROOT and qdisc["handle"] >> 16
    }


def link_speeds(names: Collection[str]) -> dict[str, int]:
    """Device -> speed in bit/s, if it reports one: Documentation/ABI/testing/sysfs-class-net in Linux."""
    speeds = {}
    for name in names:
        try:
            megabits = int((DEVICES / name / "speed").read_text())
        except (OSError, ValueError):  # no such device, or it is down
            continue
        if megabits > 0:
            speeds[name] = megabits * 10**6
    return speeds
