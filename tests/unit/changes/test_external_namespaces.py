"""Who may declare an external namespace, and what a plan says about it."""

import pytest

from tests.support.api.served_tls import served_tls
from tests.support.api.shared_host import fill
from tests.support.samples.changed_shop import stored
from vswitchctl import __version__
from vswitchctl.changes.older_hosts import refuse_new_keys
from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.errors import Conflict
from vswitchctl.http_server.limits import ApiLimits
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.topology import load_text

SITE = """
name: shop
networks: {web: {subnets: 10.1.0.0/24}}
nodes:
  br0: {kind: bridge}
  box: {kind: namespace, external: true, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
"""
OWNED = SITE.replace("external: true, ", "")


def test_a_cluster_with_an_older_host_refuses_the_key() -> None:
    topology = stored(SITE).topology
    refuse_new_keys(topology, {"hv2": StoredHost("hv2", __version__)})
    with pytest.raises(Conflict, match="too old to read 'external': hv2"):
        refuse_new_keys(topology, {"hv2": StoredHost("hv2", "0.9.0")})


@pytest.mark.parametrize(
    ("before", "after"), [(SITE, OWNED), (OWNED, SITE), (SITE, SITE.replace("box:", "crate:"))]
)
def test_a_change_of_the_owner_or_the_name_unplugs_the_namespace(before: str, after: str) -> None:
    *others, entry = Rewiring(stored(before), stored(after)).interruptions()
    assert (entry.kind, entry.endpoints) == ("unplugged", ("box:eth0",))
    deletions = [other.message.startswith("deletes namespace 'box'") for other in others]
    assert deletions == ([True] if before == OWNED else [])


def test_a_tenant_cannot_set_the_key() -> None:
    node = {"node": {"kind": "namespace", "tenant": "red", "external": True}}
    with served_tls(ApiLimits()) as api:
        fill(api.service)
        client = api.client(api.secret(tenant="red"))
        assert client.put("/topologies/shared/nodes/red1", json=node).status_code == 403
        assert client.get("/topologies/shared/nodes/red1").status_code == 200


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ("kind: namespace, movable: true", "cannot move"),
        ("kind: tun", "external"),
        ("kind: host-port", "external"),
    ],
)
def test_only_a_namespace_that_stays_can_be_external(keys: str, message: str) -> None:
    assert message in str(load_text(SITE.replace("kind: namespace", keys)).errors[0])
