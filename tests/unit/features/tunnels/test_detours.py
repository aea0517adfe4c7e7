"""A failed tunnel has a detour only if other bridges reach both of its ends."""

from dataclasses import replace

import pytest

from tests.support.simulation.compiled import allocated
from vswitchctl.features.tunnels.detours import has_detour
from vswitchctl.topology.load import load_text

MESH = """
name: site
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}, hv3: {address: 192.0.2.3}}
nodes:
  a: {kind: bridge, host: hv1}
  b: {kind: bridge, host: hv2}
  c: {kind: bridge, host: hv3}
  mesh: {kind: overlay, encryption: none}
links: [{ends: [a, mesh]}, {ends: [b, mesh]}, {ends: [mesh, c]}]
"""


@pytest.mark.parametrize(
    ("failed", "expected"), [("ab", True), ("", False), ("ab bc", False), ("ab ac", False)]
)
def test_a_detour_needs_a_recorded_failure_and_a_relay(failed, expected):
    stored = allocated(load_text(MESH, "yaml").require())
    stored = replace(stored, failed=frozenset(map(tuple, failed.split())))
    assert has_detour(stored, "a", "b") is has_detour(stored, "b", "a") is expected
