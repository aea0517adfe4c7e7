"""Where tunnels end, on a host whose bridges are the kernel's, and on one that has both kinds."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.waiting import until

ADDRESS = "192.0.2.1/24"


def topology(name: str, host: str, datapath: str, port: int) -> str:
    """A bridge of this host in a tunnel to one of another host."""
    bridges = {f"{name}-here": {"host": host, "datapath": datapath}, f"{name}-there": {"host": "elsewhere"}}
    return json.dumps(
        {
            "name": name,
            "hosts": {
                host: {"address": ADDRESS, "underlay": "under1"},
                "elsewhere": {"address": "192.0.2.2/24", "underlay": "under1"},
            },
            "nodes": {
                "fabric": {"kind": "overlay", "port": port, "encryption": "none"},
                **{bridge: {"kind": "bridge", **more} for bridge, more in bridges.items()},
            },
            "links": [{"ends": [bridge, "fabric"]} for bridge in bridges],
        }
    )


@pytest.fixture
def under1() -> Iterator[None]:
    """The device towards other hosts, whose address is vswitchctl's to set."""
    run("ip", "link", "add", "under1", "type", "veth", "peer", "name", "under2")
    yield
    run("ip", "link", "del", "under1")


def addresses() -> list[str]:
    (link,) = json.loads(run("ip", "-j", "-4", "address", "show", "dev", "under1")) or [{"addr_info": []}]
    return [f"{one['local']}/{one['prefixlen']}" for one in link.get("addr_info", [])]


@pytest.mark.usefixtures("under1")
def test_the_device_has_the_address_as_long_as_tunnels_of_either_kind_end_there(
    stack: Stack, tmp_path: Path
) -> None:
    (host,) = (view["name"] for view in stack.json("show", "hosts"))
    for name, datapath, port in (("kernels", "system", 4789), ("own", "netdev", 4790)):
        file = tmp_path / f"{name}.json"
        file.write_text(topology(name, host, datapath, port))
        stack.cli("apply", str(file), "--yes", "--no-wait")  # the other host has no daemon
        until(lambda: addresses() == [ADDRESS], f"the address is there with {name}")
    run("ip", "address", "del", ADDRESS, "dev", "under1")
    until(lambda: addresses() == [ADDRESS], "the address is put back")
    stack.cli("destroy", "own", "--yes", "--no-wait")
    until(lambda: addresses() == [ADDRESS], "the kernel's tunnels still need it")
    stack.cli("destroy", "kernels", "--yes", "--no-wait")
    until(lambda: addresses() == [], "what was given is taken back")
