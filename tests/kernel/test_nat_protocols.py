"""Send FTP, TFTP, fragments and ICMP errors through NAT on the kernel datapath."""

from __future__ import annotations

from pathlib import Path

from tests.support.daemon.stack import Stack
from tests.support.scenarios import nat_protocols as nat


def test_the_kernel_translates_related_packets_and_fragments(stack: Stack, tmp_path: Path) -> None:
    with nat.applied(stack, tmp_path):
        nat.check_mapping_and_filtering()
        nat.check_fragments("isp", (2, 0, 1))
        nat.check_fragments(nat.CLIENT, (0, 1, 2))
        for path in nat.PATHS.values():
            nat.check_tftp(*path)
            nat.check_ftp(*path)
            nat.check_icmp_errors(*path)
        nat.check_helpers_open_no_other_path()
