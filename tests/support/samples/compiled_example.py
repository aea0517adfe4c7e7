"""A fixture with the compiled flows of an example topology."""

import pytest

from tests.support.simulation.compiled import allocated
from vswitchctl.compiler.compile import compile_topology, with_placeholder_ofports
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.model.state.resources import DesiredState, Facts
from vswitchctl.pipeline.app import load_apps
from vswitchctl.topology.load import load

TEXT = """
name: office
tenants: {red: {}, blue: {}}
networks:
  red-web: {tenant: red, subnets: [10.1.0.0/24]}
  blue-web: {tenant: blue, subnets: [10.1.0.0/24]}
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge}
  web: {kind: namespace, tenant: red, interfaces: {eth0: {network: red-web, ip: 10.1.0.11/24, acls: web}}}
  client: {kind: namespace, tenant: red, interfaces: {eth0: {network: red-web, ip: 10.1.0.21/24}}}
  blue1: {kind: namespace, tenant: blue, interfaces: {eth0: {network: blue-web, ip: 10.1.0.11/24}}}
links:
  - {ends: [br-a, br-b]}
  - {ends: ["web:eth0", br-a]}
  - {ends: ["client:eth0", br-b]}
  - {ends: ["blue1:eth0", br-b]}
acls:
  web:
    - {direction: in, action: allow, protocol: icmp}
    - {direction: in, action: allow, protocol: tcp, ports: [80]}
"""


@pytest.fixture(scope="module")
def compiled(tmp_path_factory: pytest.TempPathFactory) -> tuple[HostNames, DesiredState]:
    file = tmp_path_factory.mktemp("query") / "office.yaml"
    file.write_text(TEXT)
    document = load(file)
    topology = document.topology
    assert topology is not None, document.findings
    stored = allocated(topology, sources=document.sources)
    desired = compile_topology(stored, Facts(), load_apps())
    facts = with_placeholder_ofports(desired, Facts())
    desired = compile_topology(stored, facts, load_apps())
    return HostNames({"office": stored}, desired.ovs.bridges, desired.ovs.ports, facts.ofports), desired
