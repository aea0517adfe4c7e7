"""A laptop keeps its connection while the VM at the other end moves."""

from contextlib import ExitStack

import pytest

from tests.support.installed.sockets import connect
from tests.support.migration.guests import OTHER, GuestLab
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.usefixtures("at_home")

WEB, ECHO = "10.1.0.20", 7

CONNECT = """
ip netns add laptop; ip link add to-laptop up type veth peer eth0 netns laptop
ip address add 198.18.0.1/24 dev to-laptop; ip -n laptop address add 198.18.0.2/24 dev eth0
ip -n laptop link set eth0 up
vswitchctl vpn add alice --network web | sed 's/^Endpoint = .*:/Endpoint = 198.18.0.1:/' >/run/moving.conf
ip netns exec laptop wg-quick up /run/moving.conf >/dev/null 2>&1
"""
DISCONNECT = "ip -n laptop link del moving; ip link del to-laptop; ip netns del laptop; rm /run/moving.conf"


def test_a_client_keeps_its_connection_while_its_vm_migrates(hosts: GuestLab) -> None:
    with ExitStack() as cleanup:
        cleanup.callback(hosts.run, "hv1", "vswitchctl", "apply", str(hosts.file), "--yes", "--overwrite")
        cleanup.callback(hosts.succeeds, "hv1", "sh", "-c", DISCONNECT)
        hosts.run("hv1", "sh", "-ec", CONNECT)
        ping = ("ip", "netns", "exec", "laptop", "ping", "-c", "1", "-W", "1", WEB)
        until(lambda: hosts.succeeds("hv1", *ping), "the laptop reaches the VM")
        laptop = hosts.machine("hv1").path("/run/netns/laptop")
        connection = cleanup.enter_context(connect(laptop, WEB, ECHO, scaled(20)))
        for _ in range(2):  # The VM comes to the hub's host, and leaves it again.
            source = hosts.where("web")
            hosts.migrate("web", source, OTHER[source])
            connection.sendall(b"still here")
            assert connection.recv(20) == b"still here"

        # Another host answers for the hub too.
        assert " connected" in hosts.output("hv2", "vswitchctl", "vpn", "list")
        assert "Endpoint = " in hosts.output("hv2", "vswitchctl", "vpn", "add", "bob", "--network", "web")
        assert "no recent handshake" in hosts.output("hv2", "vswitchctl", "trace", "bob", "web", "--tcp", "7")
