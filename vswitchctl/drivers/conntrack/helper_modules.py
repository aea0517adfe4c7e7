"""Detect missing kernel modules for NAT helpers, such as the FTP helper.

The kernel datapath drops a packet if it cannot load the helper that the packet needs (see ovs_ct_add_helper
in Linux's net/openvswitch/conntrack.c).
"""

from pathlib import Path

from vswitchctl.drivers.kernel_modules import has_module
from vswitchctl.model.document.nat import HELPERS


def missing_helper_modules(root: Path = Path("/")) -> frozenset[str]:
    """Return the kernel modules of NAT helpers that are neither loaded nor loadable.

    `root` is the directory that contains /proc and /sys.
    """
    missing = set()
    for helper in HELPERS:
        for module in helper.modules:
            if not has_module(module, root):
                missing.add(module)
    return frozenset(missing)
