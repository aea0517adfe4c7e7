"""Warnings state their facts, and the one stored text that has a meaning keeps its form."""

import ast
import json
from collections import Counter
from dataclasses import replace

import pytest

from tests.support.paths import ROOT
from tests.support.samples.host_facts import findings, healthy
from vswitchctl.changes.refuse import validation_warnings
from vswitchctl.features.mirrors.plan import warn_of_mirrors
from vswitchctl.model.state.host_facts import ForeignFacts
from vswitchctl.model.state.joined_nics import JoinedNic, NicRefusal
from vswitchctl.model.state.resources import Foreign
from vswitchctl.topology.load import load_text


def calls(tree, name):
    return [node for node in ast.walk(tree) if isinstance(node, ast.Call) and ast.unparse(node.func) == name]


def test_every_warning_about_a_topology_has_a_kind_of_its_own():
    kinds = Counter()
    for file in (
        *ROOT.glob("vswitchctl/features/**/checks*.py"),
        *ROOT.glob("vswitchctl/topology/checks/*.py"),
    ):
        for issue in calls(ast.parse(file.read_text()), "Issue"):
            # A stored topology gets a warning for a tightened error too.
            if "'warning'" in ast.unparse(issue) or "is_tightened=True" in ast.unparse(issue):
                concerns = calls(issue, "concerning")
                assert concerns, f"{file}:{issue.lineno}: add concerning(KIND, NAME...) to this warning"
                kinds[ast.unparse(concerns[0].args[0])] += 1
    assert len(kinds) > 40
    assert not [kind for kind, count in kinds.items() if count > 1]


def test_the_problem_of_a_nic_is_read_as_all_releases_store_it():
    problem = "no address is left in subnet 10.1.0.0/29 of network 'web'; add a subnet"
    nic = JoinedNic("hv1", "shop", "web", "", "uuid", "vm1", "52:54:00:00:00:01", problem, "", 0, 0, 1)
    assert nic.lacks_address
    assert NicRefusal.of(nic, *nic.stored_problem).remedy == "add a subnet"


def foreign_port(bridge):
    facts = replace(healthy(), foreign=ForeignFacts(objects=(Foreign("port", "eth7", bridge),)))
    (finding,) = (finding for finding in findings(facts) if finding.level != "ok")
    return finding.concern


def namespace(bridge, **interface):
    return {"kind": "namespace", "bridge": bridge, "interfaces": {"eth0": interface}}


def topology(**sections):
    return load_text(json.dumps({"name": "site", **sections})).require()


def split_network(linked_pairs):
    nodes = {}
    for bridge in "abc":
        nodes[bridge] = {"kind": "bridge"}
        nodes[f"on-{bridge}"] = namespace(bridge, network="web")
    links = [{"ends": list(pair)} for pair in linked_pairs]
    (warning,) = validation_warnings(topology(networks={"web": {}}, nodes=nodes, links=links))
    return warning.concern


def mirror(direction):
    copy = {"to": "ids:eth0", "direction": direction, "cross_tenant": True}
    nodes = {
        "br0": {"kind": "bridge"},
        "web1": namespace("br0", network="web", mirror=copy) | {"tenant": "red"},
        "ids": namespace("br0", network="tap") | {"tenant": "blue"},
    }
    networks = {"web": {"tenant": "red"}, "tap": {"tenant": "blue"}}
    (warning,) = warn_of_mirrors(topology(tenants=["red", "blue"], networks=networks, nodes=nodes), None)
    return warning.concern


@pytest.mark.parametrize(
    ("concern_of", "accepted", "later", "is_covered"),
    [
        (foreign_port, "br-a", "br-a", True),
        (foreign_port, "br-a", "br-b", False),
        (split_network, [], ["ac"], True),
        (split_network, [], ["bc"], True),
        (split_network, ["bc"], [], False),
        (split_network, ["ac"], ["bc"], False),
        (mirror, "both", "in", True),
        (mirror, "in", "out", False),
        (mirror, "in", "both", False),
    ],
)
def test_accepted_facts_cover_only_the_same_or_a_smaller_problem(concern_of, accepted, later, is_covered):
    assert concern_of(accepted).covers(concern_of(later)) == is_covered
