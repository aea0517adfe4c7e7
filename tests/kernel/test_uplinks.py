"""An address of the host on an uplink of the kernel's datapath: found where it came later."""

from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.host_in_network import SITE
from tests.support.scenarios.outsiders import outsider


def test_an_address_that_an_uplink_gets_later_is_found(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "lan.yaml"
    file.write_text(SITE.replace(", shared_with_host: true", ""))
    with outsider("site", "eth0", "192.0.2.1/24"):
        stack.apply(file)
        run("ip", "address", "add", "192.0.2.10/24", "dev", "eth0")
        (finding,) = [view for view in stack.json("doctor") if view["check"] == "addresses"]
        reason = "is unreachable. The address is on device 'eth0', which is a port of the kernel datapath"
        assert reason in finding["found"]
        stack.cli("destroy", "lan", "--yes")
