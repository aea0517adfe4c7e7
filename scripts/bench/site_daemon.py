"""The daemon of `site_parts.py`: a process of its own, set up as `vswitchctl run` does, with stand-ins.

Its settings are in the environment. Its argument is a file that grows by a byte whenever it reads all flows
for a query. It prints 'ready', and ends at SIGTERM.
"""

# ruff: noqa: E402  # imports in the order of the daemon's own

from __future__ import annotations

import gc
import sys
import threading
from contextlib import ExitStack, closing
from pathlib import Path

from vswitchctl.cli.daemon import before_imports

before_imports()

from stand_ins import Devices, NetlinkStandIn, OvsStandIn

from vswitchctl.daemon import main, process

main.import_fastapi()

from vswitchctl.api.app import create_app
from vswitchctl.api.host import Host
from vswitchctl.api.http.server import serve
from vswitchctl.compiler.compile import Compiler
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.drivers.openflow.observed import FlowDump
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.reporter import Reporter
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pki.tokens import TokenService
from vswitchctl.reconcile.host_state import HostState
from vswitchctl.reconcile.loop import Loop
from vswitchctl.settings import Settings
from vswitchctl.telemetry.acl_log import AclLog


def run(settings: Settings, reads: Path) -> None:
    process.set_up(settings)
    with ExitStack() as stack:
        counter = stack.enter_context(reads.open("wb", buffering=0))

        class Counting(OpenFlowDriver):
            def dump(self, bridge: str) -> FlowDump:
                counter.write(b".")
                return super().dump(bridge)

        apps, mark, devices = load_apps(), main.Mark(), Devices()
        store = IntentDatabase(settings.intent_remote, on_change=mark, host=settings.host)
        stack.callback(store.close)
        reporter = stack.enter_context(closing(Reporter(store)))
        openflow = stack.enter_context(closing(Counting(settings.ovs_rundir, on_change=mark)))
        drivers = NetlinkStandIn(devices), OvsStandIn(devices)
        state = HostState(*drivers, Compiler(apps), lambda: False, host=settings.host)
        mark.loop = loop = Loop(reporter, state, openflow)
        thread = threading.Thread(target=loop.run, daemon=True)
        thread.start()
        stack.callback(thread.join)
        stack.callback(loop.stop)
        host = Host(settings.host, store, loop, apps, AclLog(store.read), Unixctl(settings.ovs_rundir))
        app = create_app(host, TokenService(store))
        gc.enable()
        process.after_imports()
        serve(app, settings.api_socket, ready=lambda: print("ready", flush=True))


if __name__ == "__main__":
    run(Settings(log_level="WARNING"), Path(sys.argv[1]))
