"""A tenant's token can name its own VMs as NETWORK/DOMAIN, and no VM of another tenant."""

from __future__ import annotations

import pytest

from vswitchctl.api.tenant_names import own_endpoint
from vswitchctl.errors import NotFound
from vswitchctl.topology.load import load_text
from vswitchctl.topology.tenants import own

TOPOLOGY = load_text("""
name: site
tenants: [red, blue]
networks: {web: {tenant: red}, lab: {tenant: blue}}
nodes:
  br0: {kind: bridge}
  a: {kind: vm, tenant: red, domain: web1, bridge: br0, interfaces: {"52:54:00:00:00:01": {network: web}}}
  b: {kind: vm, tenant: blue, domain: lab1, bridge: br0, interfaces: {"52:54:00:00:00:02": {network: lab}}}
""").require()
RED = {"site": own(TOPOLOGY, "red")}


@pytest.mark.parametrize("text", ["web/web1", "site/web/web1"])
def test_a_tenant_names_its_vm(text: str) -> None:
    assert own_endpoint(RED, text) == "site/a:52:54:00:00:00:01"


@pytest.mark.parametrize("text", ["lab/lab1", "site/lab/lab1", "web/lab1", "site/b", "other/web/web1"])
def test_a_tenant_cannot_name_another_vm(text: str) -> None:
    with pytest.raises(NotFound):
        own_endpoint(RED, text)
