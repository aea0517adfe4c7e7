"""Decide which datapaths of a host use the conntrack helpers for FTP and TFTP."""

from typing import Final, Literal

from vswitchctl.model.document.releases import parse_version

HelperPolicy = Literal["auto", "on", "off"]
"""The setting `ftp_helpers`."""

ADVISORY: Final = "CVE-2026-34956"
"""Crafted FTP commands overflow a buffer in the helper of the userspace datapath."""

_FIRST_FIXED: Final[dict[tuple[int, ...], int]] = {(3, 3): 9, (3, 4): 6, (3, 5): 4, (3, 6): 3, (3, 7): 1}
"""The first release of each series whose NEWS lists the fix. Earlier series have none."""

_NO_DATAPATH: Final = frozenset[str]()
_USERSPACE: Final = frozenset({"netdev"})
_BOTH: Final = frozenset({"netdev", "system"})


def has_helper_fix(ovs_version: str) -> bool:
    """Check whether a release of Open vSwitch has the fix for `ADVISORY`. An unknown one counts as old."""
    version = parse_version(ovs_version)
    series = version[:2]
    if series in _FIRST_FIXED:
        return version >= (*series, _FIRST_FIXED[series])
    return series > max(_FIRST_FIXED)


def datapaths_without_helpers(policy: HelperPolicy, ovs_version: str) -> frozenset[str]:
    if policy == "off":
        return _BOTH
    if policy == "auto" and not has_helper_fix(ovs_version):
        return _USERSPACE
    return _NO_DATAPATH


def describe_choice(value: Literal["on", "off"]) -> str:
    return f"write 'ftp_helpers = {value}' in /etc/vswitchctl/vswitchctl.conf and run 'vswitchctl restart'"
