"""Manage the kernel's network namespaces, Linux bridges and veth pairs through rtnetlink."""

from vswitchctl.drivers.netlink.driver import NetlinkDriver

__all__ = ["NetlinkDriver"]
