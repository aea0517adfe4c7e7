"""The totals of `status`, the order of its problems, and `status NAME`."""

import json

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import Served
from tests.support.paths import TOPOLOGIES
from tests.support.simulation.compiled import allocated
from vswitchctl.cluster.daemons.silent_host import silent_host
from vswitchctl.diagnostics.doctor.site_status import site_status, weigh_status
from vswitchctl.diagnostics.health.affected_endpoints import Endpoints
from vswitchctl.diagnostics.health.status_subject import Subject
from vswitchctl.diagnostics.health.underlay_layout import layout_of
from vswitchctl.errors import NotFound, Unreachable
from vswitchctl.features.lan.health_vlans import judge_vlans, select_paths
from vswitchctl.model.views.health import Blockage, HealthView
from vswitchctl.topology.load import load

HOSTS = ("hv1", "hv2", "hv3")


def intent_of(name):
    return {name: allocated(load(TOPOLOGIES / f"{name}.yaml").require())}


@pytest.fixture(scope="module")
def site():
    return intent_of("site")


def part(kind, host, entity="", health="down", **fields):
    cause = "" if health == "ok" else f"{kind}:{host}:{entity}"
    topology = "site" if entity else ""
    fields = {"name": "x", "reason": cause, "cause": cause, "topology": topology, **fields}
    return HealthView(kind=kind, host=host, entity=entity, health=health, **fields)


def status(intent, health, name=None):
    endpoints = Endpoints(intent)
    subject = None if name is None else Subject(name, intent, HOSTS, endpoints)
    return weigh_status(site_status(health, intent, [], []), health, intent, endpoints, subject)


def counts(view):
    return {count.kind: (count.total, count.unchecked) for count in view.parts}


def vlans(site, host, works=lambda _path: True):
    paths = select_paths(site["site"], layout_of(site["site"].topology, host), host)
    views = judge_vlans(paths, {path.key: works(path) for path in paths})
    return [view._replace(host=host).as_health() for view in views]


CABLE = part("uplink", "hv3", "nodes/rack-br-hv3", networks=("web", "db", "lab"))
DEAD_HOST = silent_host("hv3", Unreachable("no reply"))


def test_the_vlans_behind_a_lost_cable_stay_in_the_total(site):
    working = [*vlans(site, "hv1"), *vlans(site, "hv2")]
    assert counts(status(site, [*working, *vlans(site, "hv3")]))["vlan"] == (9, 0)
    assert counts(status(site, [*working, CABLE]))["vlan"] == (9, 3)


def test_a_vlan_that_fails_towards_two_hosts_is_one_part(site):
    views = vlans(site, "hv3", lambda _path: False)
    (count,) = status(site, views).parts
    assert len(views) > count.total == count.faulty == 3


def test_a_dead_host_comes_before_a_fault_that_concerns_more_endpoints(site):
    router = part("gateway", "hv1", "routers/edge")
    first, second = status(site, [router, DEAD_HOST]).problems
    assert first.kind == "host" and first.endpoints < second.endpoints


def test_the_parts_of_a_dead_host_count_as_unchecked(site):
    assert counts(status(site, [DEAD_HOST])) == {
        "host": (1, 0),
        "switch": (1, 1),
        "uplink": (1, 1),
        "vlan": (3, 3),
        "gateway": (2, 2),
        "next-hop": (2, 2),
    }
    assert counts(status(intent_of("three-hosts"), [DEAD_HOST]))["tunnel"] == (2, 2)


def test_a_failed_check_hides_only_its_own_kind(site):
    failed = part("gateway", "hv1", health="unknown", name="")
    assert counts(status(site, [failed, *vlans(site, "hv1")])) == {"vlan": (3, 0), "gateway": (2, 2)}


def test_the_problem_with_the_most_endpoints_comes_first(site):
    health = [
        part("mirror", "hv1", "nodes/br-hv1"),
        part("vm-interface", "hv1", "interfaces/web-1:eth0", health="degraded"),
        part("vm-interface", "hv2", "interfaces/db-2:eth0"),
        part("vlan", "hv1", "nodes/rack-br-hv1", blocks=(Blockage(network="lab"),)),
        CABLE,
        part("next-hop", "hv1", "routers/edge"),
    ]
    assert [
        (problem.kind, problem.severity, problem.endpoints) for problem in status(site, health).problems
    ] == [
        ("next-hop", "down", 4),
        ("uplink", "down", 2),
        ("vm-interface", "down", 1),
        ("vlan", "down", 1),
        ("vm-interface", "degraded", 1),
        ("mirror", "down", 0),
    ]


def test_the_endpoints_of_a_consequence_count_once(site):
    gateway = part("gateway", "hv1", "networks/web", health="degraded", explained_by=(CABLE.cause,))
    (problem,) = status(site, [CABLE, gateway]).problems
    assert problem.endpoints == len({"web-3", "db-3", "web-1"})


@pytest.mark.parametrize(
    ("name", "kinds"),
    [
        ("web-3", ["uplink"]),
        ("10.2.0.12", ["vm-interface"]),
        ("site/db-2:eth0", ["vm-interface"]),
        ("web-1", []),
        ("lab", []),
        ("db", ["uplink", "vm-interface"]),
        ("edge", ["uplink", "vm-interface"]),
        ("hv1", []),
        ("hv3", ["uplink"]),
        ("br-hv3", ["uplink"]),
        ("site", ["uplink", "vm-interface"]),
    ],
)
def test_a_name_selects_the_problems_that_concern_it(site, name, kinds):
    view = status(site, [CABLE, part("vm-interface", "hv2", "interfaces/db-2:eth0")], name)
    assert [problem.kind for problem in view.problems] == list(counts(view)) == kinds
    assert view.healthy == (not kinds)


def test_an_unknown_name_is_refused(site):
    with pytest.raises(NotFound, match="did you mean 'edge'"):
        status(site, [], "egde")


def test_the_command_tells_degraded_from_faulty(cli: CommandLine, api: Served):
    cli.run("apply", "--yes", cli.write_topology())
    api.service.health_views = (
        part("gateway", "hv1", "networks/lan", health="degraded", topology="pair"),
        part("vm-interface", "hv1", "interfaces/web2:eth0", topology="pair"),
    )
    text = cli.run("status").out
    assert "Gateways       1 degraded\nVM interfaces  1 faulty\n" in text
    assert "pair/networks/lan\n  Impact: up to 2 endpoints\n" in text
    assert json.loads(cli.run("status", "--json").out)["parts"][0]["faulty"] == 1, "as in release 0.8.0"
    api.service.health_views = api.service.health_views[1:]
    healthy, broken = cli.run("status", "web1"), cli.run("status", "web2")
    assert (healthy.code, healthy.out.splitlines()[-1]) == (0, "No problem concerns pair/nodes/web1.")
    assert (broken.code, broken.out.splitlines()[-1]) == (1, "There is 1 problem.")
