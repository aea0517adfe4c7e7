"""An assertion under `always` does not hold across more patch links than Open vSwitch follows."""

import pytest
import yaml

from tests.support.samples.bridge_rows import bridge_row
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.load import load_text


@pytest.mark.parametrize(("links", "parallel", "status"), [(64, 1, "broken"), (32, 2, "undecided")])
def test_only_the_assertion_across_the_long_path_fails(links: int, parallel: int, status: str) -> None:
    data = bridge_row(links, parallel=parallel)
    always = [
        {"from": {"interface": "first:eth0"}, "to": {"interface": f"{to}:eth0"}} for to in ("near", "far")
    ]
    topology = load_text(yaml.safe_dump({**data, "expect": {"always": always}})).require()
    near, far = decide_assertions(topology).values()
    assert (near.status, far.status) == ("holds", status)
    assert f"{links} patch links" in far.explain({})
    assert "kind: veth" in far.remedy
