"""An assertion about a machine behind a TUN node holds exactly if its real connection works."""

import socket

import pytest

from tests.support.commands import inside
from tests.support.traffic.frames import socket_in
from vswitchctl.runtime.time_scale import scaled

SITE = """
name: vpn
networks:
  vpn: {subnets: 10.7.0.0/24, gateway: 10.7.0.1}
  apps: {subnets: 10.3.0.0/24, gateway: 10.3.0.1}
routers:
  edge: {networks: [vpn, apps], routes: [{to: 10.8.0.0/24, via: 10.7.0.20}]}
nodes:
  br0: {kind: bridge}
  gate:
    kind: tun
    bridge: br0
    interfaces: {eth0: {network: vpn, ip: 10.7.0.20/24, allowed: [{ip: 10.8.0.0/24}]}}
  far: {kind: namespace, bridge: br0, interfaces: {eth0: {network: apps, ip: 10.3.0.11/24, acls: ssh}}}
  near: {kind: namespace, bridge: br0, interfaces: {eth0: {network: vpn, ip: 10.7.0.30/24, acls: ssh}}}
acls:
  ssh: [{direction: in, action: allow, protocol: tcp, ports: 22, from: 10.8.0.2/32}]
"""
ASSERTION = (
    "expect: {always: [{from: {cidr: CLIENT/32}, to: {interface: 'SERVER:eth0'}, protocol: tcp, ports: 22}]}"
)


@pytest.mark.parametrize(("server", "address"), [("far", "10.3.0.11"), ("near", "10.7.0.30")])
def test_always_agrees_with_the_connections_of_vpn_clients(server, address, stack, tmp_path):
    file = tmp_path / "site.yaml"
    file.write_text(SITE)
    stack.apply(file)
    with socket_in(server, socket.AF_INET, socket.SOCK_STREAM) as listener:
        listener.bind(("", 22))
        listener.listen()
        for client, works in (("10.8.0.2", True), ("10.8.0.3", False)):
            inside("ip", "address", "add", client, "dev", "lo", namespace="gate")
            with socket_in("gate", socket.AF_INET, socket.SOCK_STREAM) as connection:
                connection.bind((client, 0))
                connection.settimeout(scaled(20 if works else 1))
                assert (connection.connect_ex((address, 22)) == 0) == works
            file.write_text(SITE + ASSERTION.replace("CLIENT", client).replace("SERVER", server))
            stack.cli("apply", str(file), "--yes", code=0 if works else 1)
