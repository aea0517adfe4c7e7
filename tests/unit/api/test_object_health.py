"""The health of hosts, endpoints and networks follows from the reports on their parts."""

from types import SimpleNamespace

import pytest
import yaml

from tests.support.api import memory_service
from tests.support.api.served_tls import served_tls
from tests.support.paths import TOPOLOGIES
from vswitchctl import __version__
from vswitchctl.api.object_health import read_site_health
from vswitchctl.diagnostics.health.objects import judge_objects
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.topology import TopologyDocument

NAME = "three-hosts"
TOPOLOGY = Topology.model_validate(yaml.safe_load((TOPOLOGIES / f"{NAME}.yaml").read_text()))


def dead_tunnel(host: str, peer: str, health: str = "down") -> HealthView:
    place = {"host": host, "topology": NAME, "entity": f"hosts/{peer}", "name": peer}
    return HealthView(
        kind="tunnel", health=health, cause="tunnel", reason="a secret of the operator", **place
    )


def stopped(kind: str, host: str) -> HealthView:
    return HealthView(host=host, kind=kind, name=host, health="down", cause=f"{kind}:{host}")


@pytest.mark.parametrize(
    ("reports", "states"),
    [
        ([stopped("host", "hv2")], ["", "unknown", "", "unknown", ""]),
        ([stopped("switch", "hv2")], ["", "down", "", "degraded", ""]),
        ([dead_tunnel("hv1", "hv2", "degraded")], ["", "", "", "", ""]),
        ([dead_tunnel("hv1", "hv2")], ["ok", "ok", "", "degraded", "degraded"]),
        ([dead_tunnel("hv1", "hv2"), dead_tunnel("hv3", "hv2")], ["", "degraded", "", "degraded", ""]),
        (
            [
                stopped("host", "hv3"),
                dead_tunnel("hv1", "hv2"),
                dead_tunnel("hv1", "hv3"),
                dead_tunnel("hv2", "hv3"),
            ],
            ["degraded", "degraded", "unknown", "degraded", "degraded"],
        ),
    ],
)
def test_a_fault_marks_the_endpoints_and_the_networks_behind_it(reports, states):
    objects = judge_objects(reports, {NAME: Stored(TOPOLOGY, 1, {})}, "hv1")
    health = {found.entity: found.health for found in objects}
    entities = ("nodes/red-1", "nodes/red-2", "nodes/red-3", "networks/red-lan", "networks/blue-lan")
    assert [health.get(entity, "") for entity in entities] == states


def test_a_tenant_learns_only_that_a_shared_part_has_a_fault():
    with served_tls() as api:
        api.service.all[NAME] = memory_service.Stored(TopologyDocument(topology=TOPOLOGY), 1)
        api.service.health_views = (dead_tunnel("hv1", "hv2"), dead_tunnel("hv1", "hv3"))
        with api.client(api.secret(tenant="red")) as client:
            reply = client.get("/health:objects").raise_for_status()
    assert "nodes/red-2" in reply.text and "infrastructure that the tenants share" in reply.text
    assert not any(word in reply.text for word in ("blue", "secret", "hv2", "fabric", "br-1"))


def test_a_host_of_an_earlier_release_gets_only_the_parameters_that_it_knows():
    queries = {}

    def ask_all(request, hosts):
        queries.update(dict.fromkeys(hosts, request.query))
        return {}

    hosts = {"hv2": StoredHost("hv2", __version__), "hv3": StoredHost("hv3", "0.13.0")}
    peers = SimpleNamespace(registered=lambda: hosts, ask_all=ask_all)
    host = SimpleNamespace(
        name="hv1",
        store=SimpleNamespace(read=dict),
        health=SimpleNamespace(views=lambda *_, **__: ()),
        maintenance=SimpleNamespace(hosts=tuple),
    )
    read_site_health(host, peers, None, (), only_faults=False)
    assert queries == {"hv2": (("recent", "true"),), "hv3": ()}
