"""A new denial blocks the open connections of an adopted endpoint through a port forward."""

import socket
from contextlib import ExitStack

import pytest

from tests.support.installed.sockets import open_socket
from tests.support.traffic.held_connections import hold_connection
from tests.support.vms.adoption import GATEWAY, HOST, start_default
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.both_datapaths

DEFAULT = f"""
<network><name>default</name><forward mode='nat'/><bridge name='virbr0'/>
<ip address='{GATEWAY}' prefix='24'><dhcp><range start='192.168.122.100' end='192.168.122.109'/></dhcp></ip>
</network>
"""
FORWARDS = "    forwards: [{port: 8080, to: 'web:80'}, {port: 8080, to: 'web:80', protocol: udp}]\n"
NODES = """\
  web: {kind: namespace, bridge: ovs-default,
    interfaces: {eth0: {network: default, ip: 192.168.122.20/24, acls: web}}}
  other: {kind: namespace, bridge: ovs-default, interfaces: {eth0: {network: default, ip: 192.168.122.21/24}}}
  friend: {kind: namespace, bridge: ovs-default,
    interfaces: {eth0: {network: default, ip: 192.168.122.22/24}}}
"""
ALLOW = "{direction: in, action: allow}"
DENY = "{direction: in, action: deny, from: {interface: 'other:eth0'}}"


def test_a_new_denial_blocks_open_connections_through_a_forward(host, stack):
    start_default(host, DEFAULT)
    file = host.directory / "adopted.yaml"
    stack.cli("adopt", "default", "--yes", "--output", str(file))
    text = file.read_text()
    text = text.replace("  edge:\n", f"  edge:\n{FORWARDS}")
    text = text.replace("\nnodes:\n", f"\nnodes:\n{NODES}")
    text = text.replace("\nacls:\n", f"\nacls:\n  web: [{ALLOW}]\n")
    stack.apply_text(text)
    for name in ("web", "other", "friend"):
        host.run("ip", "-n", name, "route", "replace", "default", "via", GATEWAY)
    with ExitStack() as sockets:

        def hold(sender, kind):
            client = sockets.enter_context(open_socket(host.machine.path(f"/run/netns/{sender}"), kind))
            server = sockets.enter_context(open_socket(host.machine.path("/run/netns/web"), kind))
            return sockets.enter_context(hold_connection(client, server, (HOST, 8080), 80))

        def is_forwarded():
            with open_socket(host.machine.path("/run/netns/friend"), socket.SOCK_STREAM) as client:
                client.settimeout(scaled(1))
                return client.connect_ex((HOST, 8080)) == 0

        with open_socket(host.machine.path("/run/netns/web"), socket.SOCK_STREAM) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(("", 80))
            listener.listen()
            until(is_forwarded, "the forward leads to the server")
        kinds = socket.SOCK_STREAM, socket.SOCK_DGRAM
        blocked = [hold("other", kind) for kind in kinds]
        kept = [hold("friend", kind) for kind in kinds]
        file.write_text(text.replace(f"[{ALLOW}]", f"[{DENY}, {ALLOW}]"))
        # The host has masqueraded the clients, so the plan cannot tell them apart.
        assert "may cut 2 open connections" in stack.call("plan", str(file)).stdout
        stack.apply(file)
        for connection in blocked:
            assert not connection.carries_reply(), connection
            assert not connection.carries_request(), connection
        for connection in kept:
            assert connection.carries_reply(), connection
            assert connection.carries_request(), connection
        assert hold("friend", socket.SOCK_STREAM).carries_request()
    for size in ("56", "2000"):
        host.run("ip", "netns", "exec", "friend", "ping", "-c1", "-s", size, HOST)
        host.run("ping", "-c1", "-s", size, "-I", HOST, "192.168.122.22")
    stack.cli("verify")
