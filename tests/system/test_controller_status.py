"""`status` follows a controller's connections at once, although Open vSwitch reports them late."""

import socket
from contextlib import suppress
from pathlib import Path
from threading import Thread

import networkx as nx
import pytest
import yaml

from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.ordinary_users import User
from tests.support.scenarios.random_flows import topology
from tests.support.scenarios.ryu_apps import HUB, controller, free_port
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until

stack = fresh_stack

HELLO_OF_UNKNOWN_VERSION = bytes.fromhex("09000010 00000000 00010008 00000200")


def apply(stack: Stack, home: Path, address: str, **keys: str) -> None:
    document = topology(nx.path_graph(2), address)
    document["nodes"]["s1"].update(keys)
    (home / "sdn.yaml").write_text(yaml.safe_dump(document))
    stack.apply(home / "sdn.yaml")


def count_unconnected(stack: Stack) -> int:
    return sum("is not connected to its controller" in part["reason"] for part in stack.get("/health"))


def list_rows(stack: Stack, column: str) -> list[str]:
    return [stack.vsctl("get", "controller", bridge, column).strip() for bridge in ("s0", "s1")]


@pytest.mark.parametrize("kind", ["tcp", "unix"])
def test_the_start_and_the_end_of_an_app_show_at_once(stack: Stack, tmp_path: Path, kind: str) -> None:
    address = f"tcp:127.0.0.1:{free_port()}" if kind == "tcp" else f"unix:{tmp_path}/app.sock"
    apply(stack, tmp_path, address, protocols="OpenFlow13")  # Only this bridge has a relay.
    until(lambda: all("last_error" in row for row in list_rows(stack, "status")), "both have failed", 20)
    assert count_unconnected(stack) == 2
    with controller(tmp_path, {"hub.py": HUB}, "--listen", address, env=stack.env):
        until_pinged("h0", "10.0.0.2", "both bridges have the hub's flow")
        assert count_unconnected(stack) == 0
        until(lambda: list_rows(stack, "is_connected") == ["true", "true"], "the rows have followed", 20)
        assert count_unconnected(stack) == 0
    assert count_unconnected(stack) == 2


@pytest.mark.parametrize("greeting", [HELLO_OF_UNKNOWN_VERSION, b""], ids=["other-version", "silent"])
def test_a_listener_that_cannot_serve_the_bridges_is_reported(
    stack: Stack, tmp_path: Path, greeting: bytes
) -> None:
    connections: list[socket.socket] = []

    def greet() -> None:
        with suppress(OSError):  # The test has ended.
            while True:
                connections.append(listener.accept()[0])
                connections[-1].sendall(greeting)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = Thread(target=greet)
        thread.start()
        try:
            apply(stack, tmp_path, f"tcp:127.0.0.1:{listener.getsockname()[1]}", protocols="OpenFlow13")
            until(lambda: count_unconnected(stack) == 2, "both bridges are reported", 30)
            seen = len(connections)
            until(lambda: len(connections) >= seen + 2, "they try again", 30)
            assert count_unconnected(stack) == 2
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()
            for connection in connections:
                connection.close()


@pytest.mark.userspace_only
def test_a_sandbox_has_no_warning_about_its_private_port_or_the_clock(tmp_path: Path) -> None:
    user = User(tmp_path / "home")
    output = user.in_sandbox("""
        vswitchctl import mininet --topo single,2 --controller none -o none.yaml
        grep -q app none.yaml
        vswitchctl import mininet --topo single,2 --controller remote -o lab.yaml
        vswitchctl apply lab.yaml --yes
        vswitchctl app run ryu.app.simple_switch_13 &
        vswitchctl ping h1 h2 --timeout 60
        vswitchctl status
    """)
    assert "All is well" in output
    assert "clock" not in output
    assert "TCP port" not in output
