"""The isolation report of `verify` for tenants that have a mirror between them."""

from tests.support.scenarios.mirrors import write_topology
from tests.support.simulation.compiled import allocated
from vswitchctl.cli.verify_text import isolation_lines
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.isolation import Isolation
from vswitchctl.topology import load_text


def test_a_mirror_does_not_hide_an_incomplete_trace(tmp_path):
    topology = load_text(write_topology(tmp_path, web1="both").read_text()).topology
    matrix = Expectations(topology)
    isolation = Isolation(allocated(topology), matrix, judge=None)
    isolation.begin(list(matrix.endpoints), list(matrix.endpoints))
    isolation.lose("web1:eth0")

    (result,) = [result for result in isolation.views() if result.mirrors]
    assert result.status == "unproven"
    verdict, mirror = isolation_lines([result])
    assert verdict.startswith("cannot prove that tenant red is isolated")
    assert mirror.startswith("tenant security can read traffic of tenant red")
