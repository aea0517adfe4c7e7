"""The daemon of `site_parts.py`: `vswitchctl run`, with stand-ins for its two device drivers.

Its settings are in the environment. Its argument is a file that grows by a byte whenever it reads all flows
for a query. It prints 'ready', and ends at SIGTERM.
"""

# ruff: noqa: E402  # The imports have the same order as in the real daemon.

import gc
import sys
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

from vswitchctl.cli.main import GC_THRESHOLD

gc.set_threshold(GC_THRESHOLD)  # As in `vswitchctl run`.
gc.disable()

from scripts.bench.helpers.stand_ins import Devices, NetlinkStandIn, OvsStandIn
from vswitchctl.daemon import loop_setup, main, process, serving, switch
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.openflow.observed import FlowDump
from vswitchctl.settings import Settings


def run(settings: Settings, reads: Path) -> None:
    process.set_up(settings)
    with reads.open("wb", buffering=0) as counter:

        class Counting(OpenFlowDriver):
            def dump(self, bridge: str) -> FlowDump:
                counter.write(b".")
                return super().dump(bridge)

        devices = Devices()
        patch.multiple(
            switch, OpenFlowDriver=Counting, OvsdbDriver=lambda *_, **__: OvsStandIn(devices)
        ).start()
        patch.multiple(loop_setup, NetlinkDriver=lambda **_: NetlinkStandIn(devices)).start()
        patch.multiple(serving, report_ready=lambda: print("ready", flush=True)).start()
        with closing(switch.Switch(settings)) as opened:
            gc.freeze()
            gc.enable()
            main.run(settings, opened)


if __name__ == "__main__":
    run(Settings(log_level="WARNING", libvirt_uris="none"), Path(sys.argv[1]))
