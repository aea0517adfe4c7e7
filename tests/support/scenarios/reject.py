"""Applies a topology with rules that reject, and checks that connections are refused."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import (
    apply_lan,
    ask,
)

WEB_TOLD = """\
name: web-told
tenants: {red: {}}
networks:
  red-web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"]}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  web:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: red-web, ip: [10.1.0.11/24, "fd00:1::11/64"], acls: web}}
  client:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: red-web, ip: [10.1.0.21/24, "fd00:1::21/64"], acls: client}}
  other:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: red-web, ip: [10.1.0.22/24, "fd00:1::22/64"]}}
acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: [80], description: web}
    - {direction: in, action: reject, log: true}
  client:
    - {direction: in, action: deny}
    - {direction: out, action: reject, protocol: tcp, ports: [25], description: no mail}
    - {direction: out, action: allow}
links:
  - {ends: ["web:eth0", br-b]}
  - {ends: ["other:eth0", br-b]}
  - {ends: ["client:eth0", br-a]}
  - {ends: [br-a, br-b]}
"""
"""Tests and the manual's sample output cite the line numbers of this text."""


def example() -> str:
    """Return the topology with rules that reject."""
    return WEB_TOLD


@pytest.fixture
def told(stack: Stack, tmp_path: Path) -> Iterator[tuple[Stack, Path]]:
    file = tmp_path / "web-told.yaml"
    apply_lan(stack, file, example())
    yield stack, file


def closes_at_once(namespace: str, address: str, port: int, kind: str = "tcp") -> bool:
    """Whether it is refused, and that long before a sender would have given up by itself."""
    return ask(namespace, address, port, kind) == "refused"
