"""An app of another package for the daemon to find, as a package on its path: its flows are refused.

A bridge gets a flow of it only where its name begins with 'odd'.
"""

import os
from pathlib import Path

from tests.support.daemon.stack import Stack

APP = "demo"

BAD_PORT = "flow(TABLE, 7, {}, [output(0xFFFFFF05)], cookie=mark)"
"""No switch takes it: the number is reserved, and no port's (OpenFlow 1.4.1 section 7.2.1)."""

SET_ND = """flow(
    TABLE, 7, {ETH_TYPE: ETH_TYPE_IPV6, IP_PROTO: PROTO_ICMPV6, ICMPV6_TYPE: ICMPV6_NA, ICMPV6_CODE: 0},
    [set_field(ND_RESERVED, 0x60000000)], cookie=mark)"""
"""The kernel's datapath has no such key (OVS_KEY_ATTR_ND_EXTENSIONS); the userspace one does."""

_SOURCE = """
from vswitchctl.pipeline.actions import output, set_field
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import flow
from vswitchctl.pipeline.fields import *
from vswitchctl.pipeline.fields import ND_RESERVED
from vswitchctl.pipeline.tables import Table

FIELDS = frozenset({"dl_type", "nw_proto", "icmpv6_type", "icmpv6_code"})
TABLE = Table(240, "demo", matches=FIELDS, sets=frozenset({"output", "nd_reserved"}))


class App:
    name = "NAME"
    tables = (TABLE,)

    def compile(self, switch):
        mark = cookie(switch.owner)
        if switch.name.startswith("odd"):
            yield FLOW


APP = App()
"""


def install(directory: Path, flow: str) -> str:
    """The PYTHONPATH on which it is found. flow: one of those above."""
    about = directory / "demo_app-1.0.dist-info"
    about.mkdir(parents=True)
    (about / "METADATA").write_text("Metadata-Version: 2.1\nName: demo-app\nVersion: 1.0\n")
    (about / "entry_points.txt").write_text("[vswitchctl.apps]\ndemo = demo_app:APP\n")
    (directory / "demo_app.py").write_text(_SOURCE.replace("FLOW", flow).replace("NAME", APP))
    return str(directory)


_FAULTY_SOURCE = """
import time
from pathlib import Path

from vswitchctl.errors import InternalError

FAULTS = Path("DIRECTORY")


class App:
    name = "demo"
    tables = ()

    def compile(self, switch):
        while (FAULTS / f"hang-{switch.name}").exists():
            time.sleep(0.1)
        if (FAULTS / f"raise-{switch.name}").exists():
            raise ZeroDivisionError("the demo app fails")
        if (FAULTS / f"once-{switch.name}").exists():
            (FAULTS / f"once-{switch.name}").unlink()
            raise ZeroDivisionError("the demo app fails once")
        if (FAULTS / f"internal-{switch.name}").exists():
            raise InternalError("the demo app fails")
        if switch.underlay is not None and len(switch.underlay.udp_ports) > 1:
            raise ZeroDivisionError("the demo app supports one kind of tunnel")
        return ()


APP = App()
"""


def restart_with_faulty_app(stack: Stack, directory: Path) -> None:
    """Install an app that fails on demand into a new directory, and start the daemon again with that app.

    The app raises for a bridge while the directory has a file `raise-BRIDGE` or `internal-BRIDGE`, and blocks
    while it has a file `hang-BRIDGE`. A file `once-BRIDGE` makes the app raise a single time. The app also
    raises for an underlay that has tunnels with two UDP ports.
    """
    path = install(directory, BAD_PORT)
    (directory / "demo_app.py").write_text(_FAULTY_SOURCE.replace("DIRECTORY", str(directory)))
    stack.kill_daemon()
    stack.env["PYTHONPATH"] = os.pathsep.join(filter(None, [path, stack.env.get("PYTHONPATH")]))
    stack.cli("up")
