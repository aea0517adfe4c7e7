"""The limit of an answer counts the memory of many short entries, and not only their JSON."""

import json

import pytest

from vswitchctl.diagnostics.verification import matrix
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.isolation import count_tenant_pairs
from vswitchctl.errors import UserError
from vswitchctl.model.state.intent import Stored
from vswitchctl.topology.load import load_text


def site(endpoints: int, tenants: int = 1) -> Expectations:
    """Return a network whose endpoints each have their own ACL, beside some empty tenants."""
    nodes: dict[str, object] = {"br0": {"kind": "bridge"}}
    acls = {}
    for number in range(1, endpoints + 1):
        interface = {"network": "lan", "ip": f"10.1.0.{number}/24", "acls": f"a{number}"}
        node = {"kind": "namespace", "tenant": "t0", "bridge": "br0", "interfaces": {"eth0": interface}}
        nodes[f"e{number}"] = node
        acls[f"a{number}"] = [{"direction": "in", "action": "allow", "from": f"192.0.2.{number}"}]
    data = {
        "name": "site",
        "tenants": {f"t{number}": {} for number in range(tenants)},
        "networks": {"lan": {"tenant": "t0", "subnets": "10.1.0.0/24"}},
        "nodes": nodes,
        "acls": acls,
    }
    return Expectations(load_text(json.dumps(data), "json").require())


def matrix_of(expectations: Expectations, sources: list[str]) -> matrix.Matrix:
    table = matrix.Matrix(
        Stored(expectations.topology, 1, {}), expectations, sources, [*expectations.endpoints]
    )
    table.reserve_tenant_pairs(count_tenant_pairs(expectations, sources, [*expectations.endpoints]))
    list(table.fill())
    return table


def test_many_short_cells_reach_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(matrix, "MAX_MEGABYTES", 1)
    expectations = site(33)
    with pytest.raises(UserError, match="exceeds the limit of 1 MB"):
        matrix_of(expectations, [*expectations.endpoints])
    assert len(matrix_of(expectations, ["e1:eth0"]).cells) == 32


def test_empty_tenants_reach_the_limit_unless_a_source_is_selected() -> None:
    expectations = site(2, tenants=1000)
    with pytest.raises(UserError, match="999,000 pairs of tenants"):
        matrix_of(expectations, [*expectations.endpoints])
    assert len(matrix_of(expectations, ["e1:eth0"]).cells) == 1
