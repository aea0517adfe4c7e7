"""Warnings state their facts, and the one stored text that has a meaning keeps its form."""

import ast
from collections import Counter

from tests.support.paths import ROOT
from vswitchctl.model.state.joined_nics import JoinedNic, NicRefusal


def calls(tree, name):
    return [node for node in ast.walk(tree) if isinstance(node, ast.Call) and ast.unparse(node.func) == name]


def test_every_warning_about_a_topology_has_a_kind_of_its_own():
    kinds = Counter()
    for file in (
        *ROOT.glob("vswitchctl/features/**/checks*.py"),
        *ROOT.glob("vswitchctl/topology/checks/*.py"),
    ):
        for issue in calls(ast.parse(file.read_text()), "Issue"):
            if "'warning'" in ast.unparse(issue):
                concerns = calls(issue, "concerning")
                assert concerns, f"{file}:{issue.lineno}: add concerning(KIND, NAME...) to this warning"
                kinds[ast.unparse(concerns[0].args[0])] += 1
    assert len(kinds) > 40
    assert not [kind for kind, count in kinds.items() if count > 1]


def test_the_problem_of_a_nic_is_read_as_all_releases_store_it():
    problem = "no address is left in subnet 10.1.0.0/29 of network 'web'; add a subnet"
    nic = JoinedNic("hv1", "shop", "web", "", "uuid", "vm1", "52:54:00:00:00:01", problem, "", 0, 0, 1)
    assert nic.lacks_address
    assert NicRefusal.of(nic, problem).remedy == "add a subnet"
